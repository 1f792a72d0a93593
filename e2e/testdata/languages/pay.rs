use serde_json::{json, Value};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The example goes here.
    Ok(())
}
