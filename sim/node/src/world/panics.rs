//! Turns a panic into a violation, even if the code under test catches it.

use super::try_world;
use std::sync::Once;

pub(super) fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| match try_world() {
            // The store handles a panic of redb as a storage fault.
            Some(_) if holdfast_fsm::panic_is_contained() => {}
            Some(world) => {
                world.fail("panic", info.to_string().replace('\n', " "));
                if crate::testbed::is_active() {
                    previous(info);
                }
            }
            None => previous(info),
        }));
    });
}
