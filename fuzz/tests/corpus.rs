//! Checks that each committed corpus contains the current seeds and passes its target. To
//! regenerate the seeds, run `UPDATE=1 cargo test -p holdfast-fuzz`.
#![forbid(unsafe_code)]

use std::fs;
use std::path::Path;

fn replay(target: &str, seeds: Vec<(String, Vec<u8>)>, check: fn(&[u8])) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    for (name, bytes) in &seeds {
        let path = dir.join(name);
        if std::env::var_os("UPDATE").is_some() {
            fs::create_dir_all(&dir).expect("the corpus directory can be made");
            fs::write(&path, bytes).expect("the corpus is writable");
        }
        let stored = fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        assert!(stored == *bytes, "{}: no longer what is encoded today", path.display());
    }
    let mut files = 0;
    for entry in fs::read_dir(&dir).expect("the corpus is a directory") {
        let path = entry.expect("the corpus stays while it is read").path();
        check(&fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display())));
        files += 1;
    }
    assert!(files >= seeds.len() && files > 0, "{target}: {files} files");
}

#[test]
fn frame_corpus_passes() {
    replay("frame", holdfast_fuzz::frame::seeds(), holdfast_fuzz::frame::check);
}

#[test]
fn recovery_corpus_passes() {
    replay("recovery", holdfast_fuzz::recovery::seeds(), holdfast_fuzz::recovery::check);
}

#[test]
fn record_corpus_passes() {
    replay("record", holdfast_fuzz::record::seeds(), holdfast_fuzz::record::check);
}

#[test]
fn header_corpus_passes() {
    replay("header", holdfast_fuzz::header::seeds(), holdfast_fuzz::header::check);
}

#[test]
fn dump_corpus_passes() {
    replay("dump", holdfast_fuzz::dump::seeds(), holdfast_fuzz::dump::check);
}

#[test]
fn etcd_corpus_passes() {
    replay("etcd", holdfast_fuzz::etcd::seeds(), holdfast_fuzz::etcd::check);
}

#[test]
fn image_corpus_passes() {
    replay("image", holdfast_fuzz::image::seeds(), holdfast_fuzz::image::check);
}

#[test]
fn commands_corpus_passes() {
    replay("commands", holdfast_fuzz::commands::seeds(), holdfast_fuzz::commands::check);
}

#[test]
fn value_corpus_passes() {
    replay("value", holdfast_fuzz::value::seeds(), holdfast_fuzz::value::check);
}

#[test]
fn command_seeds_cover_every_entry_type() {
    use holdfast_fsm::command::{Envelope, kind};
    let mut missing = Vec::from_iter(kind::all());
    for (_, seed) in holdfast_fuzz::commands::seeds() {
        for (_, entry) in holdfast_fuzz::commands::entries(&seed) {
            let holdfast_consensus::Body::Command(command) = &entry.body else { continue };
            missing.retain(|kind| *kind != Envelope::open(command).expect("a command").kind);
        }
    }
    assert_eq!(missing, [0; 0]);
}

#[test]
fn every_seed_of_the_frame_target_decodes() {
    use holdfast_consensus::wire;
    for (name, seed) in holdfast_fuzz::frame::seeds() {
        let (header, body) = seed.split_first_chunk().expect("a header");
        assert!(wire::decode_frame(header, body).is_ok(), "{name} does not reach the decoder");
    }
}
