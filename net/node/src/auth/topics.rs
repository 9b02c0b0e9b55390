//! What a topic grants by itself, beside the roles: everything to its owner, and a look at it to every user if it is
//! public.

use super::caller::{Caller, Who};
use super::grants::{Access, Subject};
use super::records::{Unread, User, check_name, read, user_key};
use holdfast_fsm::View;
use holdfast_fsm::topics::{TopicOwner, Visibility};
use holdfast_fsm::view::WholeTopic;

/// True if the topic lets this user do it. Its owner is known by the random id: a later user of the same name has
/// nothing of the old one.
pub fn grants(topic: &WholeTopic, caller: &Caller, access: Access) -> bool {
    let Who::User { id, .. } = &caller.who else { return false };
    let details = &topic.details;
    details.owner.as_ref().is_some_and(|owner| owner.id == *id)
        || access == Access::Read && details.visibility == Visibility::Public
}

/// True if a role or the topic lets the caller do it.
pub fn may(topic: &WholeTopic, caller: &Caller, access: Access) -> bool {
    caller.may(access, Subject::Topic(&topic.topic.stamp.name)) || grants(topic, caller, access)
}

/// The user of this name, as the owner of a topic.
pub fn owner(view: &View, name: &str) -> Result<Option<TopicOwner>, Unread> {
    // Not every text is a key.
    if check_name(name).is_err() {
        return Ok(None);
    }
    let user = read::<User>(view, &user_key(name))?;
    Ok(user.map(|held| TopicOwner { name: name.to_owned(), id: held.record.id }))
}

/// The name of the owner, if that user is still there.
pub fn owner_name(view: &View, topic: &WholeTopic) -> Result<Option<String>, Unread> {
    let Some(was) = &topic.details.owner else { return Ok(None) };
    Ok(owner(view, &was.name)?.filter(|is| is == was).map(|is| is.name))
}
