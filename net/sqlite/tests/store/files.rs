//! Which files the store writes, how large they get, and whether it reports their errors.

use crate::{DATABASE, Member, WAL};
use holdfast::Store;
use holdfast::store::Result;
use holdfast_sqlite::{Sqlite, Value};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

const MIB: u64 = 1 << 20;
const CREATE: &str = "CREATE TABLE t (body)";
const INSERT_MIB: &str = "WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1024)
    INSERT INTO t SELECT zeroblob(1000) FROM n";
/// Several times SQLite's cache, and the size of the WAL at which a checkpoint is due.
const LARGE_MIB: u64 = 24;
const SMALL_WAL_BYTES: u64 = 8 * MIB;
/// 16 MiB in a POSIX shell, whose blocks have 512 bytes. A larger write then fails, and does not end the process.
const LIMIT_FILES: &str = "trap '' XFSZ; ulimit -f 32768";
const IS_CHILD: &str = "HOLDFAST_SQLITE_TEST_CHILD";
const TEMPORARY_FOLDER: &str = "SQLITE_TMPDIR";

fn large() -> Result<Member> {
    let mut member = Member::inheriting(CREATE)?;
    for _ in 0..LARGE_MIB {
        member.execute(INSERT_MIB)??;
    }
    Ok(member)
}

fn size(member: &Member, file: &str) -> Result<u64> {
    Ok(fs::metadata(member.directory.path().join(file))?.len())
}

/// Runs the current test again in a process of its own, after a shell command. Returns false in that process.
fn ran_in_child(setup: &str) -> Result<bool> {
    if std::env::var_os(IS_CHILD).is_some() {
        return Ok(false);
    }
    let thread = std::thread::current();
    let output = Command::new("sh")
        .args(["-c", &format!("{setup}; exec \"$0\" --exact \"$1\"")])
        .arg(std::env::current_exe()?)
        .arg(thread.name().ok_or("the test has no name")?)
        .env(IS_CHILD, "1")
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
    Ok(true)
}

#[test]
fn a_failed_checkpoint_is_reported() -> Result<()> {
    if ran_in_child(LIMIT_FILES)? {
        return Ok(());
    }
    let mut member = Member::inheriting(CREATE)?;
    let has_failed = (0..4 * LARGE_MIB).any(|_| member.execute(INSERT_MIB).is_err());
    assert!(has_failed);
    // If the error were discarded, commits would succeed until the WAL has reached the limit too.
    assert!(size(&member, WAL)? < SMALL_WAL_BYTES);
    Ok(())
}

#[test]
fn closing_runs_no_checkpoint() -> Result<()> {
    let mut member = Member::inheriting(CREATE)?;
    member.execute(INSERT_MIB)??;
    let before = size(&member, DATABASE)?;
    let Member { store, directory, root } = member;
    drop(store);
    let member = Member { store: Sqlite::open(&directory)?, directory, root };
    assert_eq!(size(&member, DATABASE)?, before);
    assert_eq!(member.query("SELECT count(*) > 0 FROM t")?, [[Value::Integer(1)]]);
    Ok(())
}

#[test]
fn the_wal_stays_small_and_shrinks_after_a_reader() -> Result<()> {
    let mut member = large()?;
    assert!(size(&member, WAL)? < SMALL_WAL_BYTES);
    let reader = member.store.reader()?;
    for _ in 0..LARGE_MIB {
        member.execute(INSERT_MIB)??;
    }
    drop(reader);
    member.execute(INSERT_MIB)??;
    member.execute(INSERT_MIB)??;
    assert!(size(&member, WAL)? <= SMALL_WAL_BYTES);
    Ok(())
}

#[test]
fn the_writer_has_its_settings_also_after_an_import() -> Result<()> {
    let original = Member::new()?;
    let mut failed = Member::new()?;
    failed.store.import(&mut io::empty()).expect_err("the export has no end");
    for mut member in [original.copy()?, original, failed] {
        let writer = member.store.begin()?;
        for (pragma, expected) in
            [("fullfsync", 1), ("foreign_keys", 1), ("ignore_check_constraints", 0)]
        {
            let found: i64 = writer.pragma_query_value(None, pragma, |row| row.get(0))?;
            assert_eq!(found, expected, "{pragma}");
        }
        let mode: String = writer.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
        assert_eq!(mode, "wal");
    }
    Ok(())
}

#[test]
fn nothing_spills_into_the_temporary_folder() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // SQLite unlinks a temporary file at once, so only the folder's time shows it.
    File::open(&folder)?.set_modified(SystemTime::UNIX_EPOCH)?;
    if ran_in_child(&format!("export {TEMPORARY_FOLDER}='{}'", folder.path().display()))? {
        assert_eq!(fs::metadata(&folder)?.modified()?, SystemTime::UNIX_EPOCH);
        return Ok(());
    }
    let mut member = large()?;
    member.execute("UPDATE t SET body = printf('%1000d', -rowid)")??;
    member.query("SELECT count(DISTINCT body) FROM t")?;
    member.execute("CREATE INDEX by_body ON t (body)")??;
    member.copy().map(drop)
}

/// An export that records the largest size of a directory while it is read.
struct Measuring<'a> {
    export: &'a [u8],
    directory: &'a Path,
    peak: u64,
}

impl Measuring<'_> {
    fn measure(&mut self) -> io::Result<()> {
        let sizes = fs::read_dir(self.directory)?.map(|file| Ok(file?.metadata()?.len()));
        self.peak = self.peak.max(sizes.sum::<io::Result<u64>>()?);
        Ok(())
    }
}

impl Read for Measuring<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.measure()?;
        self.export.read(buffer)
    }
}

#[test]
fn an_import_needs_its_size_once() -> Result<()> {
    let mut original = large()?;
    original.execute("CREATE INDEX by_prefix ON t (substr(body, 1, 500))")??;
    let export = original.export()?;
    let mut copy = Member::new()?;
    let mut measuring = Measuring { export: &export, directory: copy.directory.path(), peak: 0 };
    copy.store.import(&mut io::BufReader::new(&mut measuring))?;
    copy.store.sync()?;
    measuring.measure()?;
    let database = size(&copy, DATABASE)?;
    assert!(measuring.peak < database + MIB, "{} bytes for {database}", measuring.peak);
    Ok(())
}
