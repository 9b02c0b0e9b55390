//! The value that a program passes to [`Store::open`](super::Store::open).

use std::any::Any;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

/// A value of any type, or none.
#[derive(Clone, Debug, Default)]
pub struct StoreSettings(Option<Arc<dyn Any + Send + Sync>>);

// The builders that hold it were released with these traits. Holdfast only passes the value on.
impl UnwindSafe for StoreSettings {}
impl RefUnwindSafe for StoreSettings {}

impl StoreSettings {
    /// Wraps a value.
    pub fn new(value: impl Any + Send + Sync) -> Self {
        Self(Some(Arc::new(value)))
    }

    pub(super) fn get<T: Any>(&self) -> Option<&T> {
        let value = self.0.as_ref()?;
        let name = std::any::type_name::<T>();
        // Defaults in place of the program's settings could go unnoticed.
        Some(value.downcast_ref().unwrap_or_else(|| panic!("the store's settings are no `{name}`")))
    }
}
