//! The service of one feature: a view of the [`Service`](crate::Service) that carries only that feature's operations.

/// Declares a feature's service, and the method of `Service` that returns it.
///
/// It is `Copy` and its methods take `self`, so their futures borrow the `Service` and not a temporary.
macro_rules! feature_service {
    ($(#[$documentation:meta])+ $name:ident, $accessor:ident) => {
        $(#[$documentation])+
        #[derive(Clone, Copy, Debug)]
        pub struct $name<'a>(&'a crate::Service);

        impl std::ops::Deref for $name<'_> {
            type Target = crate::Service;

            fn deref(&self) -> &crate::Service {
                self.0
            }
        }

        impl crate::Service {
            $(#[$documentation])+
            #[must_use]
            pub fn $accessor(&self) -> $name<'_> {
                $name(self)
            }
        }
    };
}

pub(crate) use feature_service;
