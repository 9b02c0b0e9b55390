use holdfast::broker::{Batch, Builder, Records, State, TopicSettings};
use std::{fs, io, path::Path};

/// Each record is a file. This broker has only one node, so it sends nothing.
struct Files;

impl Records for Files {
    fn length(&self, directory: &Path) -> io::Result<u64> {
        Ok((0..).take_while(|number: &u64| directory.join(number.to_string()).exists()).count() as u64)
    }

    async fn send(&self, batch: &Batch) -> io::Result<u64> {
        Err(io::Error::other(format!("no connection to {}", batch.to)))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let builder = Builder::new("n1", directory.path()).http_addr("127.0.0.1:0");
    let node = builder.initial_members([("n1", "127.0.0.1:0")]).bootstrap(true).start(Files).await?;
    node.ready().await?;

    let mut events = node.events();
    let orders = node.create_topic("orders", &TopicSettings::new(1)).await?;
    while let Some(event) = events.next().await {
        if event.state == State::Open && *event.partition.topic() == orders {
            // A real broker also syncs the file and its directory before it acknowledges the record.
            event.partition.write(|directory| fs::write(directory.join("0"), "hello")).await??;
            break;
        }
    }
    Ok(node.stop().await?)
}
