//! The store alone, and on three members.

use holdfast::store::Result;
use holdfast::{Builder, Host, OnDisk};
use holdfast_sqlite::{Rows, Sqlite, Statement, Value};
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpListener;

const PATIENCE: Duration = Duration::from_secs(60);

fn sql(text: &str) -> Statement {
    Statement::new(text, [])
}

/// The schema, and every row of each table with its rowid.
fn everything(sqlite: &Sqlite) -> Result<Vec<Rows>> {
    let schema =
        "SELECT name, type, sql FROM sqlite_schema WHERE name != 'holdfast_notes' ORDER BY name";
    let mut all = vec![sqlite.query(&sql(schema))?];
    for row in all[0].clone() {
        if let [Value::Text(name), Value::Text(kind), Value::Text(create)] = &row[..]
            && kind == "table"
        {
            let columns = if create.contains("WITHOUT") { "*" } else { "rowid, *" };
            all.push(sqlite.query(&sql(&format!("SELECT {columns} FROM [{name}]")))?);
        }
    }
    Ok(all)
}

#[test]
fn the_store_passes_the_check() -> Result<()> {
    let script = r#"
        CREATE TABLE orders (item REFERENCES items (id), count CHECK (count > 0), twice AS (2 * count))
        CREATE TABLE items (id INTEGER PRIMARY KEY, name UNIQUE)
        CREATE TABLE [odd "name"] (key PRIMARY KEY, value) WITHOUT ROWID
        CREATE INDEX by_value ON [odd "name"] (value)
        CREATE VIEW names AS SELECT name FROM items
        CREATE TRIGGER first_order AFTER INSERT ON items BEGIN INSERT INTO orders VALUES (new.id, 1); END
        INSERT INTO items (name) VALUES ('pen'), ('ink'), ('cap')
        INSERT OR FAIL INTO items (name) VALUES ('nib'), ('pen')
        DELETE FROM orders WHERE item != 2
        DELETE FROM items WHERE id = 3
        INSERT INTO items (name) VALUES ('pad') RETURNING id
        INSERT INTO [odd "name"] VALUES (1, 9e999), (2, x'00ff'), (3, CAST(x'ff00' AS TEXT)), (4, NULL)
        CREATE TABLE loose (a CHECK (a != 'b'))
        INSERT INTO loose VALUES (1)
        ALTER TABLE loose ADD COLUMN b DEFAULT 1
        ALTER TABLE loose ADD COLUMN c AS (a + b)
        DROP TABLE orders
        DROP TABLE items"#;
    holdfast::store::check(tempfile::tempdir()?, script.trim().lines().map(sql), everything)
}

async fn three(directory: &Path) -> Result<Vec<Host<OnDisk<Sqlite>>>> {
    let mut listeners = Vec::new();
    let mut members = Vec::new();
    for name in ["n1", "n2", "n3"] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        members.push((name, listener.local_addr()?));
        listeners.push((name, listener));
    }
    let mut hosts = Vec::new();
    for (name, peers) in listeners {
        let builder = Builder::new(name, directory.join(name))
            .initial_members(members.clone())
            .timing(Duration::from_millis(50), Duration::from_secs(1))
            .compare_states(Duration::from_millis(100))
            .timeout(PATIENCE);
        hosts.push(builder.bootstrap(true).start(peers).await?);
    }
    hosts[0].execute_once("create", &sql("CREATE TABLE numbers (n UNIQUE)")).await??;
    Ok(hosts)
}

#[tokio::test]
async fn a_rejected_statement_changes_nothing_and_blocks_nobody() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let hosts = three(directory.path()).await?;
    hosts[1].execute_once("insert", &sql("INSERT INTO numbers VALUES (1)")).await??;
    for text in [
        "INSERT OR FAIL INTO numbers VALUES (2), (1)",
        "insert or rollback into numbers values (1)",
        "INSERT INTO missing VALUES (1)",
        "INSERT INTO numbers VALUES (?)",
        "INSERT INTO numbers VALUES (3); COMMIT",
        "SELECT 1; PRAGMA query_only = ON",
        "SELECT * FROM pragma_optimize",
        "CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT)",
        "CREATE VIRTUAL TABLE texts USING fts5 (body)",
        "CREATE TABLE late (n REFERENCES numbers (n) DEFERRABLE INITIALLY DEFERRED)",
        "INSERT INTO numbers VALUES (random())",
        "INSERT INTO numbers VALUES (CURRENT_TIMESTAMP)",
        "INSERT nonsense",
        "COMMIT",
        "DELETE FROM \"holdfast_notes\"",
        "",
    ] {
        hosts[1].execute_once(text, &sql(text)).await?.expect_err(text);
    }
    let rows = hosts[2].read(|sqlite| sqlite.query(&sql("SELECT n FROM numbers"))).await??;
    assert_eq!(rows, [[Value::Integer(1)]]);
    for host in hosts {
        host.stop().await?;
    }
    Ok(())
}
