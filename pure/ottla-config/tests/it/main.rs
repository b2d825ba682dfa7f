//! Black-box tests of the configuration: a comparison with Apache Kafka, the parsers and the layers.

#![allow(clippy::unwrap_used)]

mod alter;
mod answers;
mod cluster;
mod compose;
mod encodings;
mod facts;
mod implied;
mod layers;
mod properties;
mod providers;
mod reference;
mod review;
mod share;
mod startup;
mod usage;
