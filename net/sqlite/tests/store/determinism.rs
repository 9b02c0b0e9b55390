//! SQL whose result could differ between members.

use crate::Member;
use holdfast::Store;
use holdfast::store::Result;
use holdfast_sqlite::Value;

#[test]
fn a_nondeterministic_statement_is_rejected_wherever_it_hides() -> Result<()> {
    let mut member = Member::inheriting(
        "CREATE TABLE t (a);
         CREATE TABLE stamped (a, at DEFAULT CURRENT_TIMESTAMP);
         CREATE TABLE watched (a);
         CREATE TRIGGER copy AFTER INSERT ON watched BEGIN INSERT INTO t VALUES (random()); END;
         CREATE VIEW today AS SELECT date() AS day;
         CREATE TABLE words AS SELECT 'NOW' AS word;",
    )?;
    let expressions = [
        "random()",
        "\"RandomBlob\" /* eight */ (8)",
        "CURRENT_TIMESTAMP",
        "CURRENT_DATE",
        "changes()",
        "last_insert_rowid()",
        "sqlite_version()",
        "datetime('n' || 'ow')",
        "time(CAST('now' AS BLOB))",
        "julianday('now' || char(0) || 'x')",
        "unixepoch('subsec')",
        "strftime('%s')",
        "datetime(0, 'unixepoch', 'localtime')",
        "timediff('2020-01-01', 'now')",
        "(SELECT date(word) FROM words)",
        "(SELECT day FROM today)",
        "(SELECT max(rootpage) FROM sqlite_schema)",
        "(SELECT count(*) FROM dbstat)",
    ];
    let inserts = expressions.map(|value| format!("INSERT INTO t VALUES (1), ({value})"));
    let others = [
        "INSERT INTO stamped (a) VALUES (1)",
        "INSERT INTO watched VALUES (1)",
        "INSERT INTO t (rowid) VALUES (9223372036854775807), (NULL)",
        "SELECT random()",
    ];
    let before = member.export()?;
    for sql in inserts.iter().map(String::as_str).chain(others) {
        let why = member.execute(sql)?.expect_err(sql);
        assert!(why.contains("parameter") || why.contains("rowid must"), "{sql}: {why}");
        assert!(member.export()? == before, "{sql}");
    }
    Ok(member.execute("INSERT INTO stamped VALUES (1, '2020-01-01')")?.map(drop)?)
}

#[test]
fn date_functions_work_on_given_times() -> Result<()> {
    let mut member = Member::new()?;
    member.execute("CREATE TABLE t (at, day AS (date(at, '+1 day')))")??;
    member.execute("CREATE INDEX by_year ON t (strftime('%Y', at))")??;
    let rows = member.execute("INSERT INTO t VALUES ('2020-02-28') RETURNING day")??;
    assert_eq!(rows, [[Value::Text("2020-02-29".into())]]);
    let rows = member.copy()?.execute("SELECT unixepoch('1970-01-01 00:00:01.5', 'subsec')")??;
    assert_eq!(rows, [[Value::Real(1.5)]]);
    Ok(())
}

#[test]
fn an_entry_of_the_earlier_version_has_its_earlier_effect() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (a)")?;
    let sql = "INSERT INTO t VALUES (last_insert_rowid())";
    member.execute_at(0, sql)??;
    member.execute(sql)?.expect_err("the cluster has migrated");
    assert_eq!(member.query("SELECT count(*) FROM t")?, [[Value::Integer(1)]]);
    Ok(())
}

#[test]
fn the_largest_rowid_of_an_earlier_entry_does_not_reject_a_later_statement() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (a); CREATE TABLE other (a)")?;
    member.execute_at(0, "INSERT INTO t (rowid) VALUES (9223372036854775807)")??;
    let mut importer = Member::new()?;
    importer.execute("CREATE TABLE replaced (a)")??;
    importer.store.import(&mut &member.export()?[..])?;
    for member in [&mut member, &mut importer] {
        member.execute("INSERT INTO other VALUES (1)")??;
    }
    Ok(())
}
