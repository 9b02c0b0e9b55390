//! `holdfast serve`: one node.

use super::config::Sources;
use super::listen::{self, Listeners};
use super::{Failure, on_runtime, signals};
use crate::supervisor::Supervisor;
use clap::Args;
use holdfast_env::{self as env, Interrupted, Task, TaskSet, process};
use holdfast_host::internal::{is_in_primary_loop, spawn_critical};
use holdfast_node::config::{Checked, Config, LogFormat};
use holdfast_node::node::Node;
use holdfast_node::reading::IO_THREADS;
use holdfast_node::startup::Running;
use holdfast_node::stderr::{Lines, say, speak_json, speaks_json};
use holdfast_node::traces;
use holdfast_socket::transport::Listener;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tracing_subscriber::EnvFilter;

/// How long open requests may take to end once the node stops.
const DRAIN: Duration = Duration::from_secs(2);

#[derive(Args)]
pub(super) struct ServeArgs {
    #[command(flatten)]
    sources: Sources,
    /// Stop when standard input closes, so that the node exits with its parent process
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

pub(super) async fn run(args: ServeArgs) -> Result<(), Failure> {
    let supervisor = Supervisor::of_this_process();
    let end = start(args, &supervisor).await;
    if let Err(failure) = &end {
        supervisor.status(&failure.to_string());
    }
    end
}

async fn start(args: ServeArgs, supervisor: &Supervisor) -> Result<(), Failure> {
    let checked = args.sources.read()?.check()?;
    let config = checked.config();
    speak_json(config.log_format == LogFormat::Json);
    // A simulation collects the logs and the panics of all its processes.
    if env::simulation().is_none() {
        start_logging(config)?;
        stop_on_panic();
    }
    for note in &checked.notes {
        match note.warning {
            true => tracing::warn!("{}", note.text),
            false => tracing::info!("{}", note.text),
        }
    }
    on_runtime(IO_THREADS, Box::pin(serve(checked, args.stop_with_stdin, supervisor))).await
}

fn start_logging(config: &Config) -> Result<(), Failure> {
    let filter = EnvFilter::try_new(&config.log)
        .map_err(|e| Failure::usage(format!("log: {:?} is not a valid filter: {e}", config.log)))?;
    // A log line that cannot be written is counted, and must not stop the thread that logs it.
    let base = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Lines::new)
        .log_internal_errors(false);
    let started = match config.log_format {
        LogFormat::Json => base.json().try_init(),
        LogFormat::Text => {
            base.with_ansi(process::is_terminal(&std::io::stderr())).with_target(false).try_init()
        }
    };
    started.map_err(|e| Failure::environment(format!("cannot start logging: {e}")))
}

/// A panic in the core loop or a worker thread aborts the process, because a half-dead node would
/// keep its peers waiting. A panic in a request ends only that request.
///
/// A panic of the store's library on a corrupt page is caught by its caller, which reports the store that it concerns.
fn stop_on_panic() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if holdfast_fsm::panic_is_contained() {
            return;
        }
        if speaks_json() {
            say(info);
        } else {
            before(info);
        }
        let thread = std::thread::current();
        let ours = ["holdfast-core", "holdfast-log", "holdfast-apply", "holdfast-side"];
        let is_ours = |name: &str| ours.iter().any(|o| name.starts_with(o));
        if is_in_primary_loop() || thread.name().is_some_and(is_ours) {
            say("invariant violated; aborting to avoid serving incorrect results");
            std::process::abort();
        }
    }));
}

async fn serve(
    checked: Checked,
    stop_with_stdin: bool,
    supervisor: &Supervisor,
) -> Result<(), Failure> {
    let mut stop = signals::asked_to_stop(stop_with_stdin);
    let name = checked.config().name.clone();
    let starting = {
        let supervisor = supervisor.clone();
        TaskSet::of(async move { supervisor.starting().await })
    };
    let Listeners { config, http, peer } = tokio::select! {
        biased;
        listeners = listen::open(&checked) => listeners?,
        why = &mut stop => {
            tracing::info!("node {name} is stopping before startup finished: {}", reason(why));
            return Ok(());
        }
    };
    report(&config, &http);
    let traces = traces::start(&checked.tables.traces, &name, checked.security.as_deref())
        .map_err(Failure::environment)?;
    let http_connections = config.http_connections;
    let running = checked
        .builder(config, true)
        .start_on(peer)
        .map_err(|e| Failure::environment(super::with_commands(&e)))?;
    drop(starting);
    let node = Arc::clone(&running.node);
    env::spawn(supervisor.clone().attend(Arc::clone(&node)));
    let servers = serve_http(http, &node, http_connections);
    let end = until_stopped(running, &name, stop, supervisor).await;
    let (stops, servers): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
    // Dropping the senders makes all servers drain concurrently.
    drop(stops);
    let drained = async {
        for server in servers {
            if server.await.is_err() {
                tracing::debug!("an HTTP server ended early");
            }
        }
    };
    if env::timeout(DRAIN, drained).await.is_err() {
        tracing::debug!("some HTTP connections were still open");
    }
    if let Some(traces) = traces {
        traces.end().await;
    }
    end
}

/// Logs the node's addresses and data directory.
fn report(config: &Config, http: &[Listener]) {
    let at = http.iter().filter_map(|listener| listener.local_addr().ok());
    let at: Vec<_> = at.map(|addr| addr.to_string()).collect();
    tracing::info!(
        "node {}: HTTP on {} (for others {}), peers on {}, data in {}",
        config.name,
        at.join(" and "),
        config.http_advertise,
        config.peer_addr,
        config.data_dir.display()
    );
}

/// Serves the API on each listener until its sender is dropped. However many addresses a name has, the
/// connections are counted together.
fn serve_http(
    listeners: Vec<Listener>,
    node: &Arc<Node>,
    connections: usize,
) -> Vec<(oneshot::Sender<()>, Task<()>)> {
    let mut servers: Vec<holdfast_server::Server> = Vec::new();
    for listener in listeners {
        let server = match servers.first() {
            Some(first) => first.also_on(listener),
            None => holdfast_server::Server::on(listener, node, connections),
        };
        servers.push(server);
    }
    let run = |server: holdfast_server::Server| {
        let (stop, stopped) = oneshot::channel();
        (stop, spawn_critical("HTTP server", server.run(stopped)))
    };
    servers.into_iter().map(run).collect()
}

/// Waits until the node stops, and stops it on request.
async fn until_stopped(
    running: Running,
    name: &str,
    mut stop: Task<&'static str>,
    supervisor: &Supervisor,
) -> Result<(), Failure> {
    let node = Arc::clone(&running.node);
    let ended = running.join();
    tokio::pin!(ended);
    let end = tokio::select! {
        biased;
        end = &mut ended => end,
        why = &mut stop => {
            tracing::info!("node {name} stops: {}", reason(why));
            supervisor.tell("STOPPING=1");
            node.stop();
            ended.await
        }
    };
    end.map_err(|e| Failure::environment(super::with_commands(&e)))?;
    tracing::info!("node {name} has stopped");
    Ok(())
}

fn reason(asked: Result<&'static str, Interrupted>) -> &'static str {
    asked.unwrap_or("the signal receiver has already exited")
}
