//! Kafka's codes for configuration resource types and value sources.

/// Resource type: a topic.
pub const TOPIC: i8 = 2;
/// Resource type: a broker or, with an empty name, the defaults of all brokers.
pub const BROKER: i8 = 4;

/// Source of a value: set for the topic.
pub const SET_FOR_TOPIC: i8 = 1;
/// Source of a value: set for all brokers.
pub const SET_FOR_CLUSTER: i8 = 3;
/// Source of a value: the node's configuration file.
pub const NODE_FILE: i8 = 4;
/// The source of a value that was never set.
pub const DEFAULT: i8 = 5;
