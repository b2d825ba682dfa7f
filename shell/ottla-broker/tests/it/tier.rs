//! Tests tiered storage on simulated clusters. Many tests reproduce a bug of Kafka, of Aiven's plugin or of Redpanda, and name
//! it.

mod store;
mod site;

mod copying;
mod costs;
mod losses;
mod ownership;
mod reading;
mod replicas;
mod retention;
