//! Serves the requests that members send to each other's client API.

use super::calls::Call;
use super::cluster::{Query, RELAYED};
use super::request::{inside, internal_error, json};
use crate::world::network::travel;
use crate::world::{World, world};
use holdfast_env::Request;
use holdfast_node::auth::caller::Origin;
use holdfast_node::auth::{PresentedCredentials, members};
use holdfast_node::error::{Error, Kind};
use holdfast_partitions::stamp::moved_partition;
use holdfast_service::leader::Relay;
use holdfast_service::partitions::ListPartitions;
use holdfast_service::{BARRIER_TIMEOUT, Consistency, Credentials, Need, Service};
use hyper::Method;
use serde_json::Value;
use std::io;
use std::rc::Rc;

pub(crate) async fn serve(
    world: Rc<World>,
    from: usize,
    request: Request,
) -> io::Result<(u16, Vec<u8>)> {
    let machine = world.machines.iter().find(|it| it.endpoint() == request.endpoint);
    let machine = machine.ok_or(io::ErrorKind::HostUnreachable)?;
    let origin = Origin { address: Some(world.machines[from].address(0).ip()), is_local: false };
    let begun = world.now();
    travel(&world, from, machine.number).await;
    let response = inside(&world, machine, async move |node| {
        route(&Service::new(node), &request, origin).await
    })
    .await;
    travel(&world, machine.number, from).await;
    Ok(match response.ok_or(io::ErrorKind::ConnectionReset)? {
        Ok(body) => (200, body.to_string().into_bytes()),
        Err(error) => {
            if error.kind == Kind::Internal {
                internal_error(&world, machine, begun, &error.message);
            }
            (503, error.message.into_bytes())
        }
    })
}

async fn route(service: &Service, request: &Request, origin: Origin) -> Result<Value, Error> {
    let relayed =
        request.path.strip_prefix("/relayed/").and_then(|number| number.parse::<usize>().ok());
    let method = if relayed.is_some() { Method::POST } else { Method::GET };
    let shown = request
        .credentials
        .as_ref()
        .and_then(|text| members::parse_header(text, &method, &request.path));
    let credentials = Credentials::new(shown.unwrap_or(PresentedCredentials::Nothing), origin);
    let caller = |need| service.authenticate(credentials, need, BARRIER_TIMEOUT);
    if let Some(number) = relayed {
        let command = world().commands.borrow()[number].clone();
        let mut cx = caller(command.need()).await?.with_timeout(Some(200));
        let _audit = service.audit_request(&mut cx, "relayed request".to_owned());
        return Box::pin(command.execute(service, &cx, &Relay(None))).await.map(|()| Value::Null);
    }
    if let Some(query) = request.path.strip_prefix(RELAYED) {
        let query: Query = serde_json::from_str(query).expect("the relay has encoded it");
        let cx = caller(query.need()).await?;
        return Box::pin(query.send(service, cx)).await;
    }
    match request.path.as_str() {
        path if path.starts_with("/v1/partitions?") => {
            let get = |name| path.split(['?', '&']).find_map(|it| it.strip_prefix(name));
            let after = get("after=").and_then(moved_partition);
            let list = ListPartitions {
                topic: get("topic=").map(str::to_owned),
                node: None,
                moving: get("moving=").is_some(),
                here: get("here=").is_some(),
                after: after.map(|(topic, partition)| (topic.to_owned(), partition)),
                limit: get("limit=").and_then(|it| it.parse().ok()),
            };
            Ok(json(
                &service
                    .partitions(&caller(Need::LocalRead).await?, list, Consistency::Local)
                    .await?
                    .value,
            ))
        }
        "/v1/status?scope=local" => {
            Ok(json(&service.status(&caller(Need::LastKnown).await?, true).await?))
        }
        "/v1/roles" => Ok(json(&service.roles(&caller(Need::LocalRead).await?).await?)),
        other => panic!("the simulator has no route for {other}"),
    }
}
