//! Runs the example in the crate's documentation.

include!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/example.rs"));

#[test]
fn the_example_runs() {
    main().expect("it succeeds");
}
