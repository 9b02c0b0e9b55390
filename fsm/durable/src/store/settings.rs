//! The value that a program passes to [`Store::open`](super::Store::open).

use std::any::{Any, type_name};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

/// A value of any type with the name of that type, or none.
#[derive(Clone, Debug, Default)]
pub struct StoreSettings(Option<(Arc<dyn Any + Send + Sync>, &'static str)>);

// The builders that hold it were released with these traits. Holdfast only passes the value on.
impl UnwindSafe for StoreSettings {}
impl RefUnwindSafe for StoreSettings {}

impl StoreSettings {
    /// Wraps a value.
    pub fn new<T: Any + Send + Sync>(value: T) -> Self {
        Self(Some((Arc::new(value), type_name::<T>())))
    }

    pub(super) fn get<T: Any>(&self) -> Option<&T> {
        let (value, given) = self.0.as_ref()?;
        let wanted = type_name::<T>();
        // Defaults in place of the program's settings could go unnoticed.
        assert!(
            value.is::<T>(),
            "`store_settings` got a `{given}`, but the store asks for a `{wanted}`"
        );
        value.downcast_ref()
    }
}
