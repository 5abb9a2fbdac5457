//! A test with an embedded broker.

#[test]
fn orders_survive_a_crash() -> Result<(), ottla::Error> {
    let kafka = ottla::Broker::builder().topic("orders", 3).start()?;
    // Your service would connect to `kafka.bootstrap()` and produce this.
    kafka.produce("orders", "a letter")?;
    kafka.crash()?;
    kafka.start()?;
    assert_eq!(kafka.records("orders")?.len(), 1);
    Ok(())
}
