use holdfast::{App, Context, sim::Simulation};

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct Stock(u64);

impl App for Stock {
    type Command = i64;
    type Reply = u64;

    fn apply(&mut self, change: i64, _: &Context) -> u64 {
        self.0 = self.0.saturating_add_signed(change).min(100);
        self.0
    }
}

fn the_stock_always_fits() {
    Simulation::of_app::<Stock>(|random| random.pick(&[-30, 10, 40]))
        .check("the stock fits", |stock| match stock.0 {
            0..=100 => Ok(()),
            items => Err(format!("{} items have no room", items - 100)),
        })
        .seeds(0..2)
        .run();
}
