//! `holdfast lock`: runs a command while holding an exclusive lock.
//!
//! The protocol is that of the Rust client. A [keeper] process stops the command before another client can acquire the
//! lock. That needs a running machine and a sound clock, so the protected resource must still check the fencing token.

mod child;
mod keeper;
mod transport;
mod tree;

pub(super) use keeper::run_as_keeper;

use super::ask::{Ask, ask_quietly, refused};
use super::data::shown;
use super::{ClientArgs, Failure, note};
use futures_util::FutureExt;
use holdfast_client::LockLost;
use holdfast_client::locking::{Attempt, Contender, POLL_EVERY, TTL_MIN, Tenure, Transport};
use holdfast_env::sleep;
use holdfast_host::clock;
use holdfast_node::client::escape;
use holdfast_node::config::duration;
use holdfast_node::stderr::say;
use hyper::StatusCode;
use keeper::{Keeper, Report};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};
use transport::Http;

/// A partitioned node does not see that the lock is free, so a waiter asks the leader this often.
const RETRY_EVERY: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(super) struct LockArgs {
    /// Name of the lock
    name: String,
    /// The lock expires if its holder does not renew it for this long; at least 2s
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::parse)]
    ttl: Duration,
    /// Exit with 1 if the lock is not free within this time; 0s tries once [default: wait forever]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    wait: Option<Duration>,
    #[command(flatten)]
    client: ClientArgs,
    /// The command and its arguments. It receives the fencing token in HOLDFAST_FENCE
    #[arg(last = true, required = true, num_args = 1.., value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl LockArgs {
    pub(super) fn client(&self) -> &ClientArgs {
        &self.client
    }
}

struct Lock<'a> {
    args: &'a LockArgs,
    /// The name, escaped for messages.
    name: String,
    contender: Contender<Http>,
}

/// Acquires the lock, runs the command, and exits with the command's status.
pub(super) async fn lock(args: LockArgs) -> Result<(), Failure> {
    if args.ttl < TTL_MIN {
        return Err(Failure::usage(format!("--ttl must be at least {} s", TTL_MIN.as_secs())));
    }
    if args.name.is_empty() {
        return Err(Failure::usage("the name of the lock must not be empty"));
    }
    let id = clock::random_u64();
    let id = id.map_err(|e| Failure::environment(format!("cannot get a random number: {e}")))?;
    // The host name is only for people, so it may be missing.
    let host = match holdfast_env::simulation() {
        Some(_) => "localhost".to_owned(),
        None => std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default(),
    };
    let (pid, id) = (holdfast_env::process::id(), format!("{id:016x}"));
    let me = json!({ "host": host.trim(), "pid": pid, "id": id }).to_string();
    let contender = Contender::new(Http(args.client.clone()), &args.name, me.into(), args.ttl);
    let lock = Lock { args: &args, name: shown(args.name.as_bytes(), false), contender };
    let tenure = lock.acquire().await?;
    match lock.run(&tenure).await? {
        0 => Ok(()),
        status => std::process::exit(status),
    }
}

impl Lock<'_> {
    /// Waits until this process holds the lock.
    async fn acquire(&self) -> Result<Tenure, Failure> {
        let (started, name) = (clock::instant(), &self.name);
        let is_over = || self.args.wait.is_some_and(|wait| clock::since(started) >= wait);
        let (mut reached, mut reported) = (false, false);
        loop {
            let why = match self.contender.try_acquire().await {
                Ok(Attempt::Acquired(tenure)) => return Ok(tenure),
                Ok(Attempt::Busy(value)) => {
                    let holder = holder(&String::from_utf8_lossy(&value));
                    if is_over() {
                        return Err(Failure::check(format!("lock {name} is held by {holder}")));
                    }
                    if !reported {
                        note(format_args!("waiting for lock {name}, held by {holder}"));
                    }
                    (reached, reported) = (true, true);
                    self.until_free(started).await?;
                    continue;
                }
                Ok(Attempt::TooSlow) => {
                    reached = true;
                    Failure::environment("the cluster responds too slowly for this --ttl")
                }
                Err(why) => why,
            };
            if why.status != 3 || is_over() || !(reached || why.json()["may_commit"] == true) {
                return Err(why);
            }
            say(format_args!("{why}; still waiting for lock {name}"));
            sleep(POLL_EVERY).await;
        }
    }

    /// Waits until the lock appears to be free, or `--wait` is over.
    async fn until_free(&self, started: Instant) -> Result<(), Failure> {
        // A stale result only changes the time of the next attempt, so waiters need not load the leader.
        let key = escape(&String::from_utf8_lossy(&self.contender.key));
        let path = format!("/v1/kv/{key}?level=local");
        let polling_since = clock::instant();
        while clock::since(polling_since) < RETRY_EVERY {
            let left = self.args.wait.map(|wait| wait.saturating_sub(clock::since(started)));
            if left == Some(Duration::ZERO) {
                return Ok(());
            }
            sleep(left.map_or(POLL_EVERY, |left| left.min(POLL_EVERY))).await;
            match ask_quietly(&self.args.client, Ask::get(&path)).await {
                Ok(answer) if answer.status == StatusCode::NOT_FOUND => return Ok(()),
                Ok(answer) if !answer.status.is_success() => return Err(refused(&answer)),
                // If no node responds, the next attempt to acquire the lock reports it.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Runs the command, and then releases the lock.
    async fn run(&self, tenure: &Tenure) -> Result<i32, Failure> {
        let lease = *tenure.lease();
        let result = match Keeper::start(&self.args.command, tenure.fence, lease) {
            Ok(keeper) => self.hold(keeper, tenure).await,
            Err(e) => Err(Failure::environment(format!("cannot start the command's keeper: {e}"))),
        };
        if let Err(why) = self.contender.release(tenure).await {
            let (name, ttl) = (&self.name, self.args.ttl.as_secs());
            say(format_args!("cannot release lock {name}: {why}; it expires after {ttl} s"));
        }
        result
    }

    /// Renews the lock until the command has ended. Stops the command if the lock is lost.
    async fn hold(&self, mut keeper: Keeper, tenure: &Tenure) -> Result<i32, Failure> {
        let lost = self.renew(&mut keeper, tenure).await;
        // Nothing is printed before the processes have stopped, because a full pipe would delay that.
        keeper.dismiss();
        keeper.exited().await;
        let stopped = |why: String| Failure::environment(format!("{why}; the command was stopped"));
        let result = match keeper.report() {
            Some(Report::Exited(status)) if !keeper.is_interrupted() => return Ok(status),
            // A signal from the terminal may end the command before the keeper hears of it.
            Some(Report::Exited(status)) => Ok(status),
            Some(Report::NotStarted { status, message }) => {
                return Err(Failure { status, message, answer: None });
            }
            Some(Report::Stopped) => {
                let why = lost.unwrap_or(LockLost::NotRenewed { last_error: None });
                Err(format!("lock {} was lost: {why}", self.name))
            }
            None => Err("the command's keeper has ended unexpectedly".to_owned()),
        };
        let grace = tenure.lease().grace(self.contender.transport.now());
        if let Some(pid) = keeper.stop_orphans(grace).await.first() {
            let why = result.err().unwrap_or_else(|| "the command was interrupted".to_owned());
            let pid = pid.as_raw_nonzero();
            let why = format!("{why}; process {pid} cannot be killed and still runs");
            return Err(Failure::environment(why));
        }
        result.map_err(stopped)
    }

    /// Renews the lock and tells the keeper, until the keeper has exited or the lock is lost.
    async fn renew(&self, keeper: &mut Keeper, tenure: &Tenure) -> Option<LockLost> {
        let mut renewing = pin!(self.contender.keep(tenure));
        loop {
            let confirmed = tenure.lease().confirmed();
            let renewed = poll_fn(|context| match renewing.poll_unpin(context) {
                Poll::Ready(why) => Poll::Ready(Err(why)),
                Poll::Pending if tenure.lease().confirmed() > confirmed => Poll::Ready(Ok(())),
                Poll::Pending => Poll::Pending,
            });
            tokio::select! {
                biased;
                renewed = renewed => match renewed {
                    Ok(()) => keeper.extend(*tenure.lease()),
                    Err(why) => return Some(why),
                },
                () = keeper.exited() => return None,
            }
        }
    }
}

/// Describes the holder that stored this value. Other programs may store any value.
fn holder(value: &str) -> String {
    let fields: Value = serde_json::from_str(value).unwrap_or_default();
    match (fields["pid"].as_u64(), fields["host"].as_str()) {
        (Some(pid), Some(host)) => format!("process {pid} on {}", shown(host.as_bytes(), false)),
        _ if value.is_empty() => "another client".to_owned(),
        _ => shown(value.as_bytes(), false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_named_whatever_it_wrote() {
        assert_eq!(holder(r#"{"host":"web1","pid":7,"id":"x"}"#), "process 7 on web1");
        assert_eq!(holder("10.0.0.1\n"), "10.0.0.1\\n");
        assert_eq!(holder(""), "another client");
    }
}
