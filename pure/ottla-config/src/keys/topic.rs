//! Keys of new topics and of the log's compression.

use crate::check::{Check, at_least, between};
use crate::keys::reason::{NO_JVM, ONE_LZ4_LEVEL};

keys! {
    /// Defaults of new topics, and the log's compression.
    TopicDefaults in Broker for AllNodes;
    fields {
        /// Partitions of a topic created without a number. Set it on the controllers, like default.replication.factor.
        num_partitions: i32 = "1", at_least(1), "num.partitions", ReadOnly, Medium;
        /// Replicas of a topic created without a number. Set it on the controllers: a broker's value holds only for the
        /// topics that it creates automatically.
        default_replication_factor: i32 = "1", Check::Any, "default.replication.factor",
            ReadOnly, Medium;
        /// Whether a topic is created automatically when a client first uses it.
        auto_create_topics_enable: bool = "true", Check::Any, "auto.create.topics.enable",
            ReadOnly, High, for Brokers;
        /// Whether topics may be deleted.
        delete_topic_enable: bool = "true", Check::Any, "delete.topic.enable", ReadOnly, High, for Controllers;
    }
    shared {
        /// Largest record batch, after compression.
        Int "message.max.bytes" = "1048588", at_least(0), ClusterWide, High;
        /// Largest record batch, after decompression.
        Int "max.decompressed.message.bytes" = "2147483639", between(1, 2_147_483_639),
            ClusterWide, Medium;
        /// Codec of the log: producer keeps what the producer chose.
        String "compression.type" = "producer",
            Check::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
            ClusterWide, High;
        /// Level at which the log compresses with gzip.
        Int "compression.gzip.level" = "-1", Check::GzipLevel, ClusterWide, Medium;
        /// Level at which the log compresses with zstd.
        Int "compression.zstd.level" = "3", between(-131_072, 22), ClusterWide, Medium;
    }
    accepted {
        /// Level at which the log compresses with lz4.
        Int "compression.lz4.level" = "9", between(1, 17), ClusterWide, Medium => ONE_LZ4_LEVEL;
        /// A Java class that can reject new topics.
        Class "create.topic.policy.class.name" = null, Check::Any, ReadOnly, Low => NO_JVM;
        /// A Java class that can reject changes of configuration.
        Class "alter.config.policy.class.name" = null, Check::Any, ReadOnly, Low => NO_JVM;
    }
}
