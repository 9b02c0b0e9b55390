//! Runs the example in the documentation of `holdfast::broker`.

include!("../../../embed/src/broker/example.rs");

#[test]
fn the_example_runs() {
    main().expect("it succeeds");
}
