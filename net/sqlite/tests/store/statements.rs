//! Statements that could stop every member, or leave data that no member can import.

use crate::Member;
use holdfast::store::Result;
use holdfast_sqlite::Value;

const SCRIPT_STATEMENTS: usize = 50_000;
/// A schema with a double-quoted string in each kind of object.
const QUOTED: &str = r#"
    CREATE TABLE tasks (n, state CHECK (state != "lost"), label AS ("task" || n) STORED);
    CREATE TABLE history (what);
    CREATE UNIQUE INDEX one_open ON tasks (n) WHERE state = "open";
    CREATE VIEW finished AS SELECT n FROM tasks WHERE state = "done";
    CREATE TRIGGER record AFTER INSERT ON tasks BEGIN INSERT INTO history VALUES ("added"); END;
    INSERT INTO tasks VALUES (1, 'open'), (2, 'done');"#;

fn number(value: i64) -> [[Value; 1]; 1] {
    [[Value::Integer(value)]]
}

#[test]
fn a_long_script_is_rejected_by_apply() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (n)")?;
    let script = "INSERT INTO t VALUES (1);".repeat(SCRIPT_STATEMENTS);
    let why = member.execute(&script)?.expect_err("it is a script");
    assert_eq!(why, "Multiple statements provided");
    assert_eq!(member.query("SELECT count(*) FROM t")?, number(0));
    Ok(())
}

#[test]
fn a_long_script_is_rejected_by_query() -> Result<()> {
    Member::new()?.query(&"SELECT 1;".repeat(SCRIPT_STATEMENTS)).expect_err("it is a script");
    Ok(())
}

#[test]
fn one_statement_may_contain_semicolons() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (n); CREATE TABLE u (n)")?;
    member.execute(
        "CREATE TRIGGER twice AFTER INSERT ON t BEGIN INSERT INTO u VALUES (1); INSERT INTO u VALUES (2); END;",
    )??;
    member.execute("INSERT INTO t VALUES ('a; b')")??;
    let count = "SELECT count(*) FROM u";
    let empty_statements = "; /**/".repeat(SCRIPT_STATEMENTS);
    let semicolons = ";".repeat(SCRIPT_STATEMENTS);
    for end in [";", " ; \n", "; -- a; b", "; /* a; b */", " -- a;", &empty_statements, &semicolons]
    {
        assert_eq!(member.execute(&format!("{count}{end}"))??, number(2));
        assert_eq!(member.query(&format!("{count}{end}"))?, number(2));
    }
    Ok(())
}

#[test]
fn whatever_an_alter_leaves_can_be_imported() -> Result<()> {
    let mut failures = Vec::new();
    for layout in ["", "STRICT", "WITHOUT ROWID"] {
        for change in [
            "ADD COLUMN kind ANY AS (body ->> 'kind')",
            "ADD kind ANY AS (body ->> 'kind') NOT NULL",
            "ADD kind ANY AS (body ->> 'kind') CHECK (kind != '')",
            "ADD kind ANY AS (nullif(id, 2)) NOT NULL",
            "ADD kind INTEGER AS (body)",
            "ADD kind ANY AS (no_such_function(body))",
            "ADD kind ANY AS (kind)",
            "ADD kind ANY AS (date('now'))",
            "ADD kind ANY NOT NULL DEFAULT (CAST(NULL AS TEXT))",
            "ADD kind ANY NOT NULL ON CONFLICT IGNORE DEFAULT (CAST(NULL AS TEXT))",
            "ALTER spare SET NOT NULL",
            "ADD CHECK (body ->> 'kind' IS NULL)",
        ] {
            let mut member = Member::inheriting(&format!(
                "CREATE TABLE t (id INTEGER PRIMARY KEY, body TEXT, spare TEXT) {layout};
                 INSERT INTO t (id, body) VALUES (1, '{{}}'), (2, 'no JSON')"
            ))?;
            let before = member.export()?;
            if member.execute(&format!("ALTER TABLE t {change}"))?.is_err() {
                assert!(member.export()? == before, "{change}");
            }
            if let Err(why) = member.copy() {
                failures.push(format!("{layout} {change}: {why}"));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

#[test]
fn columns_and_indexes_that_suit_the_old_rows_are_accepted() -> Result<()> {
    let mut member = Member::inheriting(
        r#"CREATE TABLE parents (id INTEGER PRIMARY KEY);
           CREATE TABLE "odd ""t""" (body UNIQUE, parent REFERENCES parents ("id"));
           INSERT INTO parents VALUES (1);
           INSERT INTO "odd ""t""" VALUES ('{"kind": 7}', 1), ('no JSON', 1)"#,
    )?;
    let table = r#""odd ""t""""#;
    member.execute(&format!("ALTER TABLE {table} ADD id NOT NULL DEFAULT 0"))??;
    member.execute(&format!(
        "ALTER TABLE {table} ADD kind AS (iif(json_valid(body), body ->> 'kind'))"
    ))??;
    for index in ["(body ->> 'kind')", "(body) WHERE body ->> 'kind'"] {
        member.execute(&format!("CREATE INDEX i ON {table} {index}"))?.expect_err(index);
    }
    member.execute(&format!("CREATE INDEX i ON {table} (body ->> 'kind') WHERE kind > 0"))??;
    assert_eq!(member.copy()?.query(&format!("SELECT sum(kind) FROM {table}"))?, number(7));
    Ok(())
}

/// A log of the released example may have them, and must replay alike.
#[test]
fn a_statement_may_have_a_double_quoted_string() -> Result<()> {
    let mut member = Member::new()?;
    member.execute(r#"CREATE TABLE t (a CHECK (a != "lost"))"#)??;
    member.execute(r#"CREATE INDEX i ON t (a) WHERE a = "open""#)??;
    member.execute(r#"INSERT INTO t VALUES ("open")"#)??;
    assert_eq!(member.query(r#"SELECT count(*) FROM t WHERE a = "open""#)?, number(1));
    member.execute("ALTER TABLE t ADD open")?.expect_err("it would change the index");
    member.copy().map(drop)
}

#[test]
fn an_old_schema_with_double_quoted_strings_keeps_working() -> Result<()> {
    let original = Member::inheriting(QUOTED)?;
    for mut member in [original.copy()?, original] {
        member.execute("INSERT INTO tasks VALUES (3, 'done')")??;
        member.execute("INSERT INTO tasks VALUES (3, 'done')")??;
        member.execute("INSERT INTO tasks VALUES (4, 'lost')")?.expect_err("the check fails");
        member.execute("INSERT INTO tasks VALUES (1, 'open')")?.expect_err("it is not unique");
        assert_eq!(member.query("SELECT count(*) FROM finished")?, number(3));
        assert_eq!(member.query("SELECT count(*) FROM history WHERE what = 'added'")?, number(4));
        member.execute("ALTER TABLE tasks ADD owner")??;
        member.execute("ALTER TABLE history RENAME TO past")??;
        member.execute("ALTER TABLE tasks DROP owner")??;
        member.copy()?;
    }
    Ok(())
}

#[test]
fn an_old_row_that_violates_a_check_can_be_imported() -> Result<()> {
    let member = Member::inheriting(
        r#"CREATE TABLE t (a CHECK (a != "b"));
           INSERT INTO t VALUES (1);
           PRAGMA ignore_check_constraints = ON;
           ALTER TABLE t ADD b DEFAULT 1"#,
    )?;
    member.copy().map(drop)
}

#[test]
fn a_new_column_cannot_take_the_place_of_an_old_string() -> Result<()> {
    let mut member = Member::inheriting(QUOTED)?;
    for name in ["OPEN", "task", "lost"] {
        member.execute(&format!("ALTER TABLE tasks ADD {name} DEFAULT 'x'"))?.expect_err(name);
    }
    // SQLite rewrites the strings with single quotes when it renames a column.
    member.execute("ALTER TABLE tasks RENAME n TO n")??;
    member.execute("ALTER TABLE tasks ADD open DEFAULT 'done'")??;
    member.execute("UPDATE tasks SET n = n + 10")??;
    member.copy().map(drop)
}

#[test]
fn a_new_column_cannot_take_the_place_of_a_keyword() -> Result<()> {
    let mut member = Member::inheriting(
        "CREATE TABLE t (n, spare);
         CREATE INDEX i ON t (n) WHERE rowid > 1 AND n = true;
         INSERT INTO t VALUES (1, 0), (1, 0)",
    )?;
    for change in ["ADD rowid", "ADD [true]", "RENAME spare TO rowid"] {
        member.execute(&format!("ALTER TABLE t {change}"))?.expect_err(change);
    }
    member.execute("ALTER TABLE t ADD oid")??;
    Ok(())
}

#[test]
fn a_column_that_fails_on_old_rows_can_be_dropped() -> Result<()> {
    let mut member = Member::inheriting(
        "CREATE TABLE t (body);
         INSERT INTO t VALUES ('no JSON');
         ALTER TABLE t ADD kind AS (body ->> 'kind')",
    )?;
    member.execute("ALTER TABLE t DROP kind")??;
    member.copy().map(drop)
}

#[test]
fn a_reply_does_not_depend_on_the_statement_cache() -> Result<()> {
    let mut member = Member::inheriting("CREATE TABLE t (a, b)")?;
    member.execute("SELECT b FROM t")??;
    member.execute("ALTER TABLE t DROP b")??;
    assert_eq!(member.execute("SELECT b FROM t")?, member.copy()?.execute("SELECT b FROM t")?);
    Ok(())
}
