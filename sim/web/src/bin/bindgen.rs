//! Reads the playground's module from standard input, and writes it into the site with its JavaScript bindings.
//!
//! This replaces the program `wasm-bindgen`, whose dependencies our lock file could not pin.
#![forbid(unsafe_code)]

use std::error::Error;
use std::io::Read;
use wasm_bindgen_cli_support::Bindgen;

/// From the root of the workspace, where `book/site` runs this program.
const TOURS: &str = "book/book/tours";

fn main() -> Result<(), Box<dyn Error>> {
    let mut module = Vec::new();
    std::io::stdin().read_to_end(&mut module)?;
    Bindgen::new()
        .input_bytes("simulator", module)
        .no_modules(true)?
        .typescript(false)
        .remove_name_section(true)
        .generate(TOURS)?;
    Ok(())
}
