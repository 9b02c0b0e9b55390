//! The playground's simulator as a WebAssembly module. `book/site` builds it, and `worker.js` runs it.
//!
//! The crate is empty on other targets, so the workspace's own build needs no further tool.
#![cfg(target_family = "wasm")]
#![forbid(unsafe_code)]

use holdfast_sim::playground::Playground;
use wasm_bindgen::prelude::wasm_bindgen;

#[wasm_bindgen]
extern "C" {
    /// Defined by the worker.
    #[wasm_bindgen(js_name = recordPanic)]
    fn record_panic(message: &str);
}

/// A panic aborts in WebAssembly, so its message must leave the module before that.
#[wasm_bindgen(start)]
fn start() {
    std::panic::set_hook(Box::new(|info| record_panic(&info.to_string())));
}

/// Responds to the same requests as `holdfast-sim play`.
#[wasm_bindgen]
#[derive(Default)]
pub struct Simulator(Playground);

#[wasm_bindgen]
impl Simulator {
    /// Creates a simulator without a session.
    #[wasm_bindgen(constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the response as JSON.
    ///
    /// # Errors
    /// The request is rejected. The error is a sentence with the cause.
    pub fn post(&mut self, path: &str, body: &str) -> Result<String, String> {
        let response = self.0.respond("POST", path, body.as_bytes());
        if response.status == 200 { Ok(response.body) } else { Err(response.body) }
    }
}
