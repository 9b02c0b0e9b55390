//! Drives a headless Chromium through the DevTools protocol on a pipe.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

/// Generous, because other tests load the machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// Kills its process when it is dropped.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("the process ends");
    }
}

pub(super) struct Chromium {
    process: Running,
    messages: Receiver<Vec<u8>>,
    session: Value,
    calls: u64,
    /// Holds the profile and the downloads.
    directory: tempfile::TempDir,
}

impl Chromium {
    /// Opens a page. Returns `None` if Chromium is not installed, which is an error in CI.
    pub(super) fn open(url: &str) -> Option<Self> {
        let lookup = Command::new("sh").args(["-c", "command -v chromium"]).output();
        if !lookup.expect("the shell runs").status.success() {
            assert!(
                std::env::var_os("CI").is_none_or(|it| it.is_empty()),
                "this test needs chromium"
            );
            writeln!(std::io::stderr(), "SKIPPED a test of a page: install chromium")
                .expect("it is open");
            return None;
        }
        let directory = tempfile::tempdir().expect("a directory");
        // The protocol uses the descriptors 3 and 4. The sandbox does not work as root.
        let script = "exec chromium --headless --remote-debugging-pipe --no-sandbox --disable-gpu --no-first-run \
            --disable-background-networking --disable-component-update --disable-sync --disable-quic \
            --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \
            --user-data-dir=\"$0/profile\" about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1";
        let mut shell = Command::new("sh");
        shell
            .args(["-c", script])
            .arg(directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Running(shell.spawn().expect("it starts"));
        let messages = messages_of(process.0.stdout.take().expect("a pipe"));
        let mut browser = Self { process, messages, session: Value::Null, calls: 0, directory };
        let downloads = json!({ "behavior": "allow", "downloadPath": browser.directory.path() });
        browser.call("Browser.setDownloadBehavior", &downloads);
        let target = browser.call("Target.createTarget", &json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session = browser.call("Target.attachToTarget", &attach)["sessionId"].take();
        browser.call("Runtime.enable", &json!({}));
        browser.resize(1280, 760);
        browser.call("Page.navigate", &json!({ "url": url }));
        Some(browser)
    }

    /// A narrow screen is a phone's.
    pub(super) fn resize(&mut self, width: u32, height: u32) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.call("Emulation.setDeviceMetricsOverride", &size);
    }

    /// Presses a key, such as `ArrowLeft`.
    pub(super) fn press(&mut self, key: &str) {
        // The browser itself moves the focus or presses a button only if the event has these fields.
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            _ => (0, ""),
        };
        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({ "type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text });
            self.call("Input.dispatchKeyEvent", &event);
        }
    }

    /// Calls a method, and returns its result.
    pub(super) fn call(&mut self, method: &str, params: &Value) -> Value {
        let id = self.calls + 1;
        self.call_until(method, params, |message| message["id"] == id)["result"].take()
    }

    /// Calls a method, and returns the first message that `is_awaited`. An uncaught exception in the page fails the
    /// test, and so does a browser that hangs.
    pub(super) fn call_until(
        &mut self,
        method: &str,
        params: &Value,
        is_awaited: impl Fn(&Value) -> bool,
    ) -> Value {
        self.calls += 1;
        let mut request = json!({ "id": self.calls, "method": method, "params": params });
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        let input = self.process.0.stdin.as_mut().expect("a pipe");
        input.write_all(format!("{request}\0").as_bytes()).expect("the browser listens");
        let began = Instant::now();
        loop {
            let bytes = self.messages.recv_timeout(PATIENCE.saturating_sub(began.elapsed()));
            let bytes = bytes.unwrap_or_else(|why| panic!("no response to {method}: {why}"));
            let message: Value = serde_json::from_slice(&bytes).expect("JSON");
            assert!(
                message["method"] != "Runtime.exceptionThrown" && message["error"].is_null(),
                "{message}"
            );
            if is_awaited(&message) {
                return message;
            }
        }
    }

    /// Evaluates JavaScript, in which `q` is `querySelector`.
    pub(super) fn evaluate(&mut self, script: &str) -> Value {
        let expression = format!("{{ const q = it => document.querySelector(it); {script} }}");
        let mut result = self
            .call("Runtime.evaluate", &json!({ "expression": expression, "returnByValue": true }));
        assert!(result["exceptionDetails"].is_null(), "{script}: {result}");
        result["result"]["value"].take()
    }

    /// Waits until a script gives something other than `undefined`, `null` or `false`.
    pub(super) fn wait_for(&mut self, script: &str) -> Value {
        eventually(script, || {
            Some(self.evaluate(script)).filter(|it| !it.is_null() && *it != false)
        })
    }

    pub(super) fn click(&mut self, selector: &str) {
        self.wait_for(&format!(
            "q({selector:?})?.disabled === false && (q({selector:?}).click(), true)"
        ));
    }

    pub(super) fn download(&self, name: &str) -> PathBuf {
        eventually(name, || Some(self.directory.path().join(name)).filter(|path| path.exists()))
    }

    /// Leaves a picture of the page in `target/tmp`.
    pub(super) fn screenshot(&mut self, name: &str) {
        let picture = self.call("Page.captureScreenshot", &json!({}));
        let bytes =
            data_encoding::BASE64.decode(picture["data"].as_str().expect("text").as_bytes());
        std::fs::write(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name), bytes.expect("Base64"))
            .expect("it is written");
    }
}

/// Reads the browser's messages on another thread, because a read from a pipe has no timeout.
fn messages_of(output: ChildStdout) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    let mut messages = BufReader::new(output).split(0).map_while(Result::ok);
    std::thread::spawn(move || messages.try_for_each(|message| sender.send(message)));
    receiver
}

fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "never happened: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
