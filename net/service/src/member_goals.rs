//! Edits the membership changes that the leader is finishing.

use super::{Context, Need, Service};
use holdfast_consensus::duty::membership::resolve;
use holdfast_controller::records::{MemberGoal, PartitionGoals, Verb};
use holdfast_node::config::check_name;
use holdfast_node::error::{Error, Kind};
use holdfast_node::operator::{former, goals};
use holdfast_node::store::{newest_view, reading};
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum GoalEdit {
    /// Take no further step for the member, and stop expecting it after a restore. The steps so far remain.
    Cancel,
    /// Remove a draining member once it owns no partitions.
    LeaveWhenDrained,
}

#[derive(Serialize, JsonSchema)]
pub struct GoalEdited {
    /// False if there was nothing to do.
    changed: bool,
    /// Always true.
    done: bool,
}

impl Service {
    pub async fn edit_goal(
        &self,
        cx: &Context,
        name: &str,
        edit: GoalEdit,
    ) -> Result<GoalEdited, Error> {
        cx.operator(Need::Recent)?;
        check_name("name", name).map_err(|e| Error::invalid(e.to_string()))?;
        let node = &*self.node;
        let view = newest_view(node, cx.timeout_ms()).await?;
        let header = view.held()?;
        let members = &header.membership;
        let open = node.member_goals().await?;
        let changed = match edit {
            GoalEdit::Cancel => {
                let was_expected = former::withdraw(node, &[name.to_owned()].into()).await?;
                goals::change_members(node, |goals| {
                    goals.0.retain(|goal| !goal.is_about(name, members))
                })
                .await?;
                was_expected || open.iter().any(|goal| goal.is_about(name, members))
            }
            GoalEdit::LeaveWhenDrained => {
                let member = resolve(name, members)
                    .map_err(|why| Error::new(Kind::NotFound, "not_found", why.to_string()))?;
                let name = members.name_of(member);
                if !reading(&view, PartitionGoals::read).await??.drains(&name) {
                    return Err(Error::conflict(format!("{name} is not draining")));
                }
                let goal = MemberGoal {
                    verb: Verb::LeaveWhenDrained,
                    name,
                    adds: None,
                    removes: Some(member),
                    epoch: header.state_epoch,
                };
                goals::change_members(node, |goals| goals.set(&goal, members)).await?;
                !open.contains(&goal)
            }
        };
        Ok(GoalEdited { changed, done: true })
    }
}
