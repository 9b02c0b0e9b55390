//! How time passes in a run: for one member until something happens, or for all by as much.

use super::{Cluster, MESSAGES_MAX};
use crate::runs::names::name;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::io::Input;
use holdfast_consensus::types::*;

impl Cluster {
    /// Lets the clock of a member run to the next moment that it waits for; false if there is none.
    fn wake(&mut self, id: MemberId) -> Result<bool, String> {
        let Some(at) = self.core(id)?.next_deadline() else { return Ok(false) };
        let node = self.node(id)?;
        node.now = node.now.max(at);
        self.step(id, Input::Wake)?;
        Ok(true)
    }

    /// Lets the clock of a member run until it has waited in vain in its role.
    pub(in crate::runs) fn time_out(&mut self, id: MemberId) -> Result<(), String> {
        let before = self.node(id)?.roles;
        for _ in 0..100 {
            if !self.wake(id)? || self.node(id)?.roles > before {
                return Ok(());
            }
        }
        Err(format!("{} does not time out", name(id)))
    }

    /// Lets the clock of a follower run to just before its timeout: it hears no leader any more.
    pub(in crate::runs) fn miss_leader(&mut self, id: MemberId) -> Result<(), String> {
        let core = self.core(id)?;
        if let (RoleKind::Follower, Some(_), Some(at)) =
            (core.role(), core.leader(), core.next_deadline())
        {
            let node = self.node(id)?;
            node.now = node.now.max(at - 1);
        }
        Ok(())
    }

    /// Lets the clock of a leader run until it has sent heartbeats.
    pub(in crate::runs) fn beat(&mut self, id: MemberId) -> Result<(), String> {
        if self.core(id)?.role() != RoleKind::Leader {
            return Err(format!("{} does not lead", name(id)));
        }
        let rounds = |cluster: &Self| cluster.flying.iter().filter(|m| m.from == id).count();
        let before = rounds(self);
        for _ in 0..10 {
            if !self.wake(id)? || rounds(self) > before {
                break;
            }
        }
        Ok(())
    }

    /// Lets all clocks run for this long. If messages `flow`, each arrives the moment it is sent.
    pub(in crate::runs) fn pass(&mut self, mut left: Micros, flow: bool) -> Result<(), String> {
        for _ in 0..MESSAGES_MAX {
            if flow {
                self.deliver_all()?;
            }
            let waits = |(id, node): (&MemberId, &super::Node)| {
                Some((node.core.as_ref()?.next_deadline()?.saturating_sub(node.now), *id))
            };
            let next = self.nodes.iter().filter_map(waits).min().filter(|(span, _)| *span <= left);
            let span = next.map_or(left, |(span, _)| span);
            self.nodes.values_mut().for_each(|node| node.now += span);
            left -= span;
            let Some((_, id)) = next else { return Ok(()) };
            self.step(id, Input::Wake)?;
        }
        Err("the members never come to rest".into())
    }
}
