//! One client of the load, which sends requests in a closed loop.

use super::http::Caller;
use super::requests::{Fate, Request, Requests};
use super::{Failure, Shared};
use crate::cli::check::Line;
use holdfast_env::{self as env, clock};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Pause once every endpoint has failed in a row.
const PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Worker {
    id: usize,
    shared: Arc<Shared>,
    http: Caller,
    requests: Requests,
    in_flight: Vec<Request>,
    failures: usize,
}

impl Worker {
    pub(super) fn new(id: u32, shared: Arc<Shared>) -> Self {
        let (requests, id) = (Requests::new(shared.run, id.into()), id as usize);
        Self { id, shared, http: Caller::new(id), requests, in_flight: Vec::new(), failures: 0 }
    }

    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let mut over = self.shared.over.subscribe();
        tokio::select! {
            biased;
            _ = over.changed() => {}
            end = self.work() => return end,
        }
        let unknown = Fate::Unknown("the run was ended".to_owned());
        self.count(clock::instant(), std::iter::repeat(unknown)).map(drop)
    }

    async fn work(&mut self) -> Result<(), Failure> {
        let shared = Arc::clone(&self.shared);
        let pipeline = shared.pipelines.get(self.id % shared.pipelines.len().max(1));
        let mut fates = Vec::new();
        loop {
            let asked = clock::instant();
            if asked >= shared.until || shared.stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            self.requests.next(&shared.args, &mut self.in_flight);
            match pipeline {
                Some(pipeline) => fates.push(pipeline.attempt(&self.in_flight[0]).await),
                None => fates = self.http.attempt(&shared, &self.in_flight).await,
            }
            match self.count(asked, fates.drain(..))? {
                true => self.failures = 0,
                false => self.move_on().await,
            }
        }
    }

    /// Records the outcomes of the requests in flight. Returns true if there was no error.
    fn count(
        &mut self,
        asked: Instant,
        fates: impl Iterator<Item = Fate>,
    ) -> Result<bool, Failure> {
        let (now, mut tally) = (clock::instant(), self.shared.tally());
        let errors = tally.errors;
        for (request, fate) in self.in_flight.drain(..).zip(fates) {
            if let Some(ledger) = &self.shared.ledger
                && let Some(line) = request.line()
            {
                let or_earlier = self.shared.args.sessions && line.value.is_some();
                match fate {
                    Fate::Acked(index) => ledger.write(&Line { index, or_earlier, ..line })?,
                    Fate::Unknown(_) => ledger.write(&line)?,
                    Fate::Missed | Fate::Refused(_) => {}
                }
            }
            self.requests.ended(request, &fate);
            match fate {
                Fate::Acked(_) => tally.acknowledged(asked, now),
                Fate::Missed => tally.missed += 1,
                Fate::Refused(why) | Fate::Unknown(why) => {
                    tally.errors += 1;
                    tally.last_error = Some(why);
                }
            }
        }
        Ok(tally.errors == errors)
    }

    /// A client whose endpoint fails moves on at once; it pauses only once all have failed.
    async fn move_on(&mut self) {
        self.http.move_on();
        self.failures += 1;
        if self.failures.is_multiple_of(self.shared.endpoints.len()) {
            env::sleep(PAUSE).await;
        }
    }
}
