//! Runs the example in the crate's documentation.

include!("../../src/example.rs");

#[test]
fn the_example_runs() {
    main().expect("it succeeds");
}
