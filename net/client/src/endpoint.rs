//! Keeps the connection to one endpoint, for as long as somebody has the client.

use crate::link::{Link, LinkError, Target};
use crate::routes::Routes;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// First pause after a failed attempt; it doubles up to [`LONGEST`].
const PAUSE: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(1);
/// First pause after the node has asked for an end, and the longest one: it may need the place for somebody
/// who has more to ask. A call that has nobody else ends it: after a rolling restart every node has asked.
const ASKED: Duration = Duration::from_secs(1);
const ASKED_LONGEST: Duration = Duration::from_secs(30);
/// A connection that stood for so long was a good one.
const GOOD: Duration = Duration::from_secs(60);

/// One endpoint of a client.
pub(crate) struct Endpoint {
    /// Its place in the list.
    pub(crate) place: usize,
    /// Where it is.
    pub(crate) to: Target,
    /// How the client calls itself.
    pub(crate) name: String,
    /// What it shows.
    pub(crate) token: Option<String>,
}

impl Endpoint {
    /// Connects, and again whenever the connection ends, until the client is gone.
    pub(crate) async fn keep(self, routes: Weak<Routes>) {
        let (mut pause, mut asked) = (PAUSE, ASKED);
        loop {
            let begun = Instant::now();
            let ended = self.serve(&routes).await;
            let Some(routes) = routes.upgrade() else { return };
            if begun.elapsed() > GOOD {
                (pause, asked) = (PAUSE, ASKED);
            }
            // Before the calls hear of the end, so that none of them starves unheard.
            let mut starved = routes.starved();
            let failed = ended.is_err();
            routes.left(self.place, ended.err().unwrap_or_else(|| "the node has closed it".into()));
            drop(routes);
            if failed {
                sleep(pause).await;
                pause = (2 * pause).min(LONGEST);
                continue;
            }
            sleep(PAUSE).await;
            tokio::select! {
                () = sleep(asked) => {}
                wanted = starved.changed() => if wanted.is_err() { return },
            }
            (pause, asked) = (PAUSE, (2 * asked).min(ASKED_LONGEST));
        }
    }

    /// One connection, from its greeting to its end.
    async fn serve(&self, routes: &Weak<Routes>) -> Result<(), String> {
        let connected = Link::connect(&self.to, &self.name, self.token.as_deref()).await;
        let (link, traffic) = connected.map_err(|e| text(&e))?;
        {
            let Some(routes) = routes.upgrade() else { return Ok(()) };
            routes.joined(self.place, Arc::new(link))?;
        }
        let leads = |term, leader| {
            if let Some(routes) = routes.upgrade() {
                routes.leads(term, leader);
            }
        };
        traffic.run(leads).await.map_err(|e| text(&e))
    }
}

fn text(error: &LinkError) -> String {
    match error {
        LinkError::Io(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => {
            "the node closed the connection".to_owned()
        }
        other => other.to_string(),
    }
}
