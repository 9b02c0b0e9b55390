//! Starts three `group-host` processes, and exchanges requests and reports with them.

use super::host::{Report, Request};
use crate::cluster::MEMBERS;
use crate::error::CompareError;
use crate::loopback;
use crate::process::{self, Process};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

/// How long a report may take, in addition to the duration of the work that was requested.
const GRACE: Duration = Duration::from_secs(60);
/// How long one group may take to open. Each host fills its log segments with zeros.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

struct Member {
    process: Process,
    requests: ChildStdin,
    reports: Receiver<io::Result<String>>,
}

/// Three running hosts. Dropping them kills the processes.
pub(super) struct Hosts {
    members: Vec<Member>,
    pub(super) dirs: Vec<PathBuf>,
}

impl Hosts {
    /// Starts the hosts, and waits until every group is ready on each.
    pub(super) fn start(scratch: &Path, port: u16, groups: u32) -> Result<Self, CompareError> {
        for n in 0..MEMBERS {
            loopback::listen(port + n)?;
        }
        let mut hosts = Self { members: Vec::new(), dirs: Vec::new() };
        for n in 0..MEMBERS {
            let dir = scratch.join(format!("m{n}"));
            let mut command = process::this_program();
            command.args(["group-host", "--member", &n.to_string(), "--port", &port.to_string()]);
            command.args(["--groups", &groups.to_string()]).arg("--dir").arg(&dir);
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut process = Process::spawn(&mut command, dir.with_extension("log"))?;
            let (requests, output) = process.take_pipes().expect("both are pipes");
            let (sender, reports) = mpsc::channel();
            // The thread ends with the output, or when nobody receives it any more.
            thread::spawn(move || BufReader::new(output).lines().all(|it| sender.send(it).is_ok()));
            hosts.members.push(Member { process, requests, reports });
            hosts.dirs.push(dir);
        }
        hosts.reports(OPEN_TIMEOUT * groups, || Ok(()))?;
        Ok(hosts)
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }

    /// Sends a request to every host and returns their reports. Calls `sample` periodically until then.
    pub(super) fn ask(
        &mut self,
        request: Request,
        sample: impl FnMut() -> Result<(), CompareError>,
    ) -> Result<Vec<Report>, CompareError> {
        let line =
            serde_json::to_string(&request).map_err(|e| CompareError::Encode(e.to_string()))?;
        for Member { process, requests, .. } in &mut self.members {
            writeln!(requests, "{line}")
                .map_err(|e| process.error(&format!("accepts no request: {e}")))?;
        }
        self.reports(Duration::from_secs(request.seconds), sample)
    }

    fn reports(
        &mut self,
        expected: Duration,
        mut sample: impl FnMut() -> Result<(), CompareError>,
    ) -> Result<Vec<Report>, CompareError> {
        let (deadline, mut reports) = (Instant::now() + expected + GRACE, Vec::new());
        while reports.len() < self.members.len() {
            self.members.iter_mut().try_for_each(|member| member.process.check_running())?;
            sample()?;
            let Member { process, reports: lines, .. } = &self.members[reports.len()];
            match lines.recv_timeout(POLL_INTERVAL) {
                Ok(line) => reports.push(
                    line.and_then(|line| Ok(serde_json::from_str(&line)?))
                        .map_err(|e| process.error(&format!("printed an invalid report: {e}")))?,
                ),
                Err(RecvTimeoutError::Timeout) if Instant::now() < deadline => {}
                Err(e) => return Err(process.error(&format!("printed no report: {e}"))),
            }
        }
        Ok(reports)
    }
}
