//! Replaces the module in a build without the `etcd` feature, where its paths are unknown routes.

use crate::limits::{Allowance, Limits};
use crate::remote::Remote;
use axum::extract::Request;
use axum::response::Response;
use holdfast_service::Service;
use std::future::Ready;
use std::sync::Arc;

pub(crate) enum Api {}

pub(crate) fn api(_: Service, _: &Limits) -> Option<Arc<Api>> {
    None
}

impl Api {
    pub(crate) fn is_enabled(&self) -> bool {
        match *self {}
    }

    pub(crate) fn stop(&self) {
        match *self {}
    }

    pub(crate) fn serves(&self, _: &Request) -> bool {
        match *self {}
    }

    pub(crate) fn respond(&self, _: Request, _: &Remote, _: &Allowance) -> Ready<Response> {
        match *self {}
    }
}
