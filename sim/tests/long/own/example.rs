use holdfast_sim::check::Verdict;
use holdfast_sim::scenario::Scenario;
use holdfast_sim::scenario::driver::{SECOND, ScenarioDriver};

static ALL: &[Scenario] =
    &[Scenario::new("first-back", "one node returns from a blackout alone", first_back)];

fn first_back(driver: &mut ScenarioDriver) -> Verdict {
    driver.no_more_checkpoints();
    driver.open()?;
    driver.create(1, "orders", &[0])?;
    driver.until_current(0)?;
    let records = driver.produce_all(0, "orders", 10)?;
    driver.tell_of(0, format!("acknowledges {records} records"));
    (0..3).for_each(|node| driver.power_cut(node));
    driver.world.start(0)?;
    driver.world.run_for(3 * SECOND)?;
    driver.finish(3 * SECOND)
}

fn main() -> std::process::ExitCode {
    holdfast_sim::scenario_main(ALL, std::env::args())
}
