//! Tiered storage on simulated clusters. Many tests repeat a bug of Kafka, of Aiven's plugin or of Redpanda, and name it.

mod store;
mod site;

mod copying;
mod losses;
mod reading;
mod replicas;
mod retention;
