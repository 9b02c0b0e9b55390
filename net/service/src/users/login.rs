//! Exchanges a password for a token, for clients that do so on every connection or stream.
//!
//! A node hands the same token to all logins of a user for a while, so a login normally writes nothing.

use super::change::{self, LOGIN_NOTE};
use crate::{Context, Credentials, Need, Service};
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::{Origin, Principal};
use holdfast_node::error::{Error, Kind};
use std::time::Duration;

const DAY_MS: u64 = 86_400_000;
/// Some clients log in only when they start.
const LIFETIME_MS: u64 = 37 * DAY_MS;
const SHARED_FOR_MS: u64 = 7 * DAY_MS;
const RETRY_AFTER: Duration = Duration::from_millis(200);

impl Service {
    /// Returns a token that is valid for at least 30 days, or `None` if the caller needs no credentials.
    pub async fn log_in(
        &self,
        name: String,
        password: String,
        from: Origin,
    ) -> Result<Option<String>, Error> {
        let node = &*self.node;
        let cx = self
            .verify_password(Credentials::new(
                PresentedCredentials::Password { name, password },
                from,
            ))
            .await?;
        let Principal::User { name, id, .. } = &cx.caller().who else { return Ok(None) };
        // Held while the token is written, so that concurrent logins share it.
        let logins = env::timeout(self.timeout(None), node.auth().logins().lock()).await;
        let (mut logins, now) = (logins.map_err(|_| Error::busy())?, clock::wall_millis());
        logins.retain(|_, (_, issued_ms)| now.abs_diff(*issued_ms) < SHARED_FOR_MS);
        let token = match logins.get(id) {
            Some((token, _)) if change::has_token(node, token).await? => token.clone(),
            _ => {
                let made =
                    change::add_login(node, &cx, name, Some(LIFETIME_MS), LOGIN_NOTE.into()).await;
                cx.audit_result(node, "create a token for etcd clients", &made);
                let token = made?.token;
                logins.insert(id.clone(), (token.clone(), now));
                token
            }
        };
        drop(logins);
        // The password may have changed meanwhile, or the user may have been replaced.
        cx.recheck(node).await?;
        // Setting the same password again ends the token too. The client then retries.
        match change::has_token(node, &token).await? {
            true => Ok(Some(token)),
            false => Err(Error::busy()),
        }
    }

    /// Waits while the queue of password checks is full. Once one login of a burst passes, the rest need no hash.
    async fn verify_password(&self, credentials: Credentials) -> Result<Context, Error> {
        let (started, within) = (clock::instant(), self.timeout(None));
        loop {
            match self.authenticate(credentials.clone(), Need::Current, within).await {
                Err(why) if why.kind == Kind::Busy && clock::since(started) < within => {
                    env::sleep(RETRY_AFTER).await;
                }
                decided => return decided,
            }
        }
    }
}
