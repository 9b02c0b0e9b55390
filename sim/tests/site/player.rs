//! Serves the site, and plays through the page's controls.

use crate::chromium::{Chromium, Running};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The files that `book/site` adds to the page.
pub(crate) const SIMULATOR_FILES: [&str; 3] = ["simulator_bg.wasm", "simulator.js", "worker.js"];

pub(crate) fn site() -> PathBuf {
    let site = Path::new(env!("CARGO_MANIFEST_DIR")).join("../book/book");
    let is_built = SIMULATOR_FILES.iter().all(|name| site.join("tours").join(name).exists());
    assert!(is_built, "the site is not built; run book/site");
    site
}

pub(crate) struct Player {
    pub(crate) page: Chromium,
    _server: Running,
}

impl Player {
    /// Serves a directory, and opens a path in it.
    pub(crate) fn visit(directory: &Path, path: &str) -> Self {
        let mut python = Command::new("python3");
        python.args(["-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory"]);
        python.arg(directory).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut server = Running(python.spawn().expect("Python starts"));
        let mut line = String::new();
        let output = server.0.stdout.as_mut().expect("a pipe");
        BufReader::new(output).read_line(&mut line).expect("a line");
        let address = line.split(['(', ')']).nth(1).expect("an address");
        let page = Chromium::open(&format!("{address}{path}")).expect("Chromium is installed");
        Self { page, _server: server }
    }

    /// Opens free play, and pauses it after n1 has become the leader.
    pub(crate) fn start() -> Self {
        let mut player = Self::visit(&site(), "tours/index.html#play");
        player.pause_after_the_election();
        player
    }

    pub(crate) fn pause_after_the_election(&mut self) {
        self.page.wait_for("q('.row') !== null");
        self.page.evaluate("q('#speed').value = '0.2'");
        self.page.wait_for("q('.row[data-node=n2]').textContent.includes('match 2')");
        self.page.click("#run");
        self.page.wait_for("pending === 0");
    }

    /// Opens a step of a tour, and waits until it is drawn.
    pub(crate) fn show(&mut self, variant: &str, step: u64) {
        self.page.evaluate(&format!("location.hash = '{variant}/{step}'"));
        self.page.wait_for(&format!("tour?.name === '{variant}' && tour.step + 1 === {step}"));
        self.page.evaluate("drawTour(LONGEST_TRANSITION)");
    }

    /// Presses a button for a node, and waits until the simulator has responded.
    pub(crate) fn act(&mut self, node: &str, action: &str) {
        self.press(node, action);
        self.page.wait_for("pending === 0");
    }

    /// Like [`Player::act`], for an action that must warn with this text first.
    pub(crate) fn act_despite(&mut self, node: &str, action: &str, warning: &str) {
        self.press(node, action);
        self.answer(warning, "#agree");
    }

    /// Waits for a warning with this text, and presses one of its buttons.
    pub(crate) fn answer(&mut self, warning: &str, button: &str) {
        let shown = self.page.wait_for("q('#question').open && q('#warning').textContent");
        assert!(shown.as_str().expect("text").contains(warning), "{shown}");
        self.page.click(button);
        self.page.wait_for("pending === 0");
    }

    /// Selects a node, and presses a button.
    pub(crate) fn press(&mut self, node: &str, action: &str) {
        self.page.click(&format!("#select-{node}"));
        self.page.wait_for(&format!("q('#select-{node}').ariaPressed === 'true'"));
        self.page.click(&format!("#{action}"));
    }

    pub(crate) fn enter(&mut self, field: &str, value: &str) {
        self.page.evaluate(&format!("q('#{field}').value = '{value}'"));
    }

    /// Lets the time run until a script gives a true value.
    pub(crate) fn run_until(&mut self, script: &str) {
        self.page.click("#run");
        self.page.wait_for(&format!("Boolean({script}) && (q('#run').click(), true)"));
        self.page.wait_for("pending === 0");
    }

    pub(crate) fn run_until_told(&mut self, text: &str) {
        self.run_until(&format!("q('#notes').textContent.includes({text:?})"));
    }

    pub(crate) fn run_until_row_has(&mut self, node: &str, text: &str) {
        self.run_until(&format!("q('.row[data-node={node}]').textContent.includes({text:?})"));
    }

    /// Saves the session, and checks its hash with the native simulator. Returns what that prints.
    pub(crate) fn save_and_replay(&mut self) -> String {
        self.page.click("#save");
        let hash = self.page.wait_for("q('#notice').textContent.match(/hash (\\w+)/)?.[1]");
        let mut replay = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
        replay.arg("replay").arg(self.page.download("playground.tape"));
        let output = String::from_utf8(replay.output().expect("it runs").stdout).expect("text");
        assert!(output.contains(&format!("hash {}", hash.as_str().expect("text"))), "{output}");
        output
    }
}
