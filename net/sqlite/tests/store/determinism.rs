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

#[test]
fn a_new_constraint_cannot_read_the_clock_or_chance() -> Result<()> {
    let mut member = Member::inheriting(
        "CREATE TABLE t (expires, date, day AS (date(expires, 'unixepoch')));
         INSERT INTO t VALUES (9999999999, 'now');",
    )?;
    let before = member.export()?;
    for constraint in [
        "CHECK (expires > unixepoch())",
        // SQLite's own test fails here. The reply must be the same.
        "CHECK (expires < unixepoch())",
        "CONSTRAINT named CHECK (\"RANDOM\" /* none */ () != 0)",
        "CHECK (CURRENT_TIMESTAMP > '2000')",
        "CHECK (julianday(date) > 0)",
        "CHECK (total_changes() >= 0)",
    ] {
        let why =
            member.execute(&format!("ALTER TABLE t ADD {constraint}"))?.expect_err(constraint);
        assert!(why.contains("could differ between members"), "{constraint}: {why}");
        assert!(member.export()? == before, "{constraint}");
    }
    let column = "ALTER TABLE t ADD since DEFAULT 1 CHECK (since < unixepoch())";
    member.execute(column)?.expect_err("the constraint holds only by SQLite's own clock");
    for harmless in [
        "ALTER TABLE t ADD since DEFAULT 1 CHECK (since < unixepoch('2020-01-01'))",
        "ALTER TABLE t ADD CHECK (length(date) > 0 AND day > '2000')",
        "ALTER TABLE t ALTER day SET NOT NULL",
        "ALTER TABLE t ADD year AS (strftime('%Y', day))",
        "ALTER TABLE t RENAME expires TO ends",
        "ALTER TABLE t DROP year",
        "ALTER TABLE t RENAME TO offers",
    ] {
        let result = member.execute(harmless)?;
        assert!(result.is_ok(), "{harmless}: {result:?}");
    }
    Ok(())
}

#[test]
fn a_generated_column_cannot_read_the_clock_for_a_new_constraint() -> Result<()> {
    let mut member = Member::inheriting(
        "CREATE TABLE t (word); INSERT INTO t VALUES ('now'); ALTER TABLE t ADD at AS (unixepoch(word));",
    )?;
    for sql in ["ALTER TABLE t ADD CHECK (at > 0)", "ALTER TABLE t ALTER at SET NOT NULL"] {
        let why = member.execute(sql)?.expect_err(sql);
        assert!(why.contains("non-deterministic"), "{sql}: {why}");
    }
    Ok(())
}

#[test]
fn no_statement_reaches_the_address_of_a_tokenizer() -> Result<()> {
    let mut member = Member::new()?;
    for sql in ["SELECT fts3_tokenizer('simple')", "SELECT fts3_tokenizer('new', x'00')"] {
        let why = member.execute(sql)?.expect_err(sql);
        assert!(why.contains("not supported"), "{sql}: {why}");
        let why = member.query(sql).expect_err(sql).to_string();
        assert!(why.contains("not supported"), "{sql}: {why}");
    }
    Ok(())
}

#[test]
fn an_entry_of_version_1_keeps_its_effect_until_the_cluster_migrates() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (a)")?;
    for sql in ["ALTER TABLE t ADD CHECK (date(a) > '2000')", "SELECT fts3_tokenizer('simple')"] {
        member.execute_at(1, sql)??;
    }
    for sql in ["ALTER TABLE t ADD CHECK (date(a) > '2001')", "SELECT fts3_tokenizer('simple')"] {
        member.execute(sql)?.expect_err("the cluster has migrated");
    }
    Ok(())
}
