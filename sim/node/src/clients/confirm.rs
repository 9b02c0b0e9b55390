//! Asks whether an incarnation of a topic, a link or a move is gone.

use super::calls::Call;
use super::oracle::{self, INVALID, require};
use super::request::{Request, body, json, number};
use crate::check::rights::{Level, Right};
use crate::check::{copies, ensure};
use crate::slots::Slot;
use holdfast_fsm::records::ResourceKind;
use holdfast_node::error::Error;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::model::{Model, Resource};
use serde_json::{Value, json};

#[derive(Clone, Debug)]
pub(super) struct Question {
    about: Resource,
    /// A question is never a local read.
    need: Need,
    /// A field that is set to this text.
    field: Option<(&'static str, &'static str)>,
}

fn live(model: &Model) -> Vec<Resource> {
    copies::live(model).iter().map(copies::resource).collect()
}

impl Call for Question {
    const METHODS: &[(&str, u64)] = &[("confirm", 1)];

    fn draw(request: &Request, slot: &Slot) -> Self {
        let index = request.floor.saturating_sub(slot.pick("age", &[0, 5, 20, 80]));
        let mut known = live(request.world.ledger.borrow().metadata.model(index));
        known.retain(|it| it.kind != ResourceKind::Move || slot.one_in("move", 3));
        let name =
            slot.pick("name", super::topics::NAMES).repeat(slot.pick("length", &[1, 1, 1_000]));
        known.push(Resource { kind: ResourceKind::Topic, name, incarnation: index });
        let is_gone = |it: &Resource| {
            request.world.ledger.borrow().metadata.latest().deleted_at(it).is_some()
        };
        if known.iter().any(is_gone) && !slot.one_in("any", 3) {
            known.retain(is_gone);
        }
        let field = slot.pick("field", &["cluster", "cluster", "epoch", "epoch", "kind"]);
        let text = slot.pick("text", &["ours", "ours", "abc", "abc", "+0", "x"]);
        Self {
            need: if request.level == Consistency::Local { Need::Recent } else { Need::Read },
            about: slot.pick("about", &known),
            field: slot.one_in("set", 3).then_some((field, text)),
        }
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(Self::METHODS[0].0)
    }

    fn need(&self) -> Need {
        self.need
    }

    fn right(&self, _: &Request) -> Right {
        Right::topic(Level::Read, &self.about.name)
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let Resource { kind, name, incarnation } = self.about;
        let mut question = json!({ "kind": kind.word(), "name": name, "incarnation": incarnation });
        match self.field {
            Some(("cluster", "ours")) => {
                question["cluster"] = json!(format!("{:x}", service.identity().cluster.0))
            }
            Some((field, text)) => question[field] = json!(text.replace("ours", "0")),
            None => {}
        }
        Ok(json(&service.confirm(&cx, body(question)).await?))
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let (found, Resource { kind, name, incarnation }) = (oracle::fields(result), &self.about);
        let (index, term) =
            (number(&found, "index"), |at| log.step(at).map_or(0, |it| it.entry.id.term.0));
        if oracle::is_steady(request) && self.field.is_none_or(|it| it.1 == "ours") {
            let knows =
                |it: &Model| it.deleted_at(&self.about).is_some() || live(it).contains(&self.about);
            let is_known = (request.floor..=log.end()).all(|at| knows(log.model(at)));
            // The copy of an aborted move may be the last one. Only the topics `data*` have records.
            let is_aborted =
                *kind == ResourceKind::Move && log.latest().deleted_at(&self.about).is_some();
            let is_decided = found["reason"].as_str().is_none_or(|it| {
                it == "no-answer"
                    || is_aborted && ["silent-member", "no-owner"].contains(&it)
                    || is_aborted && it == "uncovered" && name.starts_with("data")
            });
            ensure!(is_decided || !is_known, "a healthy cluster responds {result:?}");
            let names_leader =
                world.machines.iter().any(|it| it.leads() && found["leader"] == it.name);
            ensure!(result.is_err() || names_leader, "{found} names the wrong leader");
        }
        let outcome = || {
            require(
                name.len() < 4_096 && !matches!(self.field, Some(("kind", _) | (_, "+0" | "x"))),
                INVALID,
            )?;
            require(index >= request.floor && !matches!(self.field, Some((_, "abc"))), "unknown")?;
            let mut verdict = json!({
                "verdict": "live", "kind": kind.word(), "name": name, "incarnation": incarnation, "index": index,
                "term": number(&found, "term").max(term(request.floor)).min(term(index)), "leader": found["leader"],
            });
            if let Some(at) = log.model(index).deleted_at(&self.about) {
                world.mark("confirmed-gone");
                // The node has applied the deletion, and so every revocation before it.
                require(
                    request.claim(self.right(request)).since(world, log, at).is_ok(),
                    "forbidden",
                )?;
                (verdict["verdict"], verdict["deleted_at"]) = (json!("gone"), json!(at));
                return Ok(verdict);
            }
            require(live(log.model(index)).contains(&self.about), "unknown").map(|()| verdict)
        };
        oracle::explain(result.as_ref(), &mut std::iter::once_with(outcome))
    }
}
