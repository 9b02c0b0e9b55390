//! Runs the example in the documentation of `holdfast::sim`.

include!("../../src/sim_example.rs");

#[test]
fn the_example_runs() {
    the_stock_always_fits();
}
