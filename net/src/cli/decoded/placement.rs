//! Entries that extend a command of placement.

use super::{Description, describe_command};
use holdfast_fsm::Command;
use holdfast_fsm::assign::{AssignToMember, Reassign};

pub(super) fn assign_to_member(AssignToMember { assign, member }: AssignToMember) -> Description {
    let mut description = describe_command(&Command::AssignPartition(assign));
    description.text += &format!(", if it is member {member}");
    description.fields["member"] = member.to_string().into();
    description.named("assign_to_member")
}

pub(super) fn reassign(Reassign { to, forced }: Reassign) -> Description {
    let mut description = describe_command(&Command::SetTarget(to));
    let how = if forced { "without its records" } else { "on the same volume" };
    description.text += &format!(", completed at once {how}");
    description.fields["forced"] = forced.into();
    description.named("reassign")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::decoded::describe_payload;
    use holdfast_consensus::MemberId;
    use holdfast_fsm::command::{AssignPartition, PartitionRef};
    use holdfast_fsm::records::{Owner, VolumeId};

    #[test]
    fn an_assignment_shows_its_member() {
        let to = PartitionRef { topic: "t".into(), incarnation: 3, partition: 1 };
        let assign =
            AssignPartition { to, owner: Owner { node: "n2".into(), volume: VolumeId(9) } };
        let bytes = AssignToMember { assign, member: MemberId(2) }.encode(1).unwrap();
        let Description { text, fields } = describe_payload(&bytes).unwrap();
        assert!(text.ends_with("to \"n2\", if it is member 0000000000000002"), "{text}");
        assert!(fields["type"] == 1021 && fields["member"] == "0000000000000002", "{fields}");
    }
}
