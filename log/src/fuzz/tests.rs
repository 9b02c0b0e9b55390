use super::*;
use crate::format::position::Name;

#[test]
fn sample_is_valid_and_has_several_segments() {
    let files = sample_files();
    let segments = files.keys().filter(|path| {
        let name = path.strip_prefix("log/").and_then(Name::parse);
        matches!(name, Some(Name::Segment { .. }))
    });
    assert!(segments.count() >= 2, "{:?}", files.keys());
    let log = Log::open(MemDisk::from_files(files), OWNER, OPTIONS).unwrap();
    assert_eq!(log.recovered().last, LogId::new(4, 19));
    fuzz_recover(&[1]);
}
