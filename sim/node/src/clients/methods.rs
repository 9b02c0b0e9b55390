//! Declares the methods that a family generates, and the conditions that it checks for each.

/// Declares the enum `Method`. Each variant has its name on a tape, and its weight.
macro_rules! methods {
    ($($variant:ident $name:literal $weight:literal,)+) => {
        #[derive(Copy, Clone, Debug, PartialEq, Eq)]
        pub(crate) enum Method {
            $($variant,)+
        }

        impl Method {
            const ALL: &[(&str, u64)] = &[$((Self::$variant.name(), $weight)),+];

            pub(crate) const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            fn of(slot: &$crate::slots::Slot) -> Self {
                match slot.kind {
                    $($name => Self::$variant,)+
                    other => unreachable!("{other} belongs to another family"),
                }
            }
        }
    };
}

/// Evaluates the rows of a table that apply to a method.
macro_rules! conditions {
    ($method:expr; $($($variant:ident)|+ => $name:literal if $holds:expr,)+) => {{
        let rows = [$(matches!($method, $(Method::$variant)|+).then(|| ($name, $holds))),+];
        Vec::from_iter(rows.into_iter().flatten())
    }};
}
