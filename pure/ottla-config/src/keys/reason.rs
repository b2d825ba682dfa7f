//! Reasons why a key has no effect in this version, for users.

pub(crate) const ALWAYS_VERIFIED: &str = "transactional writes are always checked";
pub(crate) const CHECKPOINT: &str =
    "the checkpoint and the write-ahead log always have the current state";
pub(crate) const CLIENT_LIMIT: &str = "only the limit in the request counts";
pub(crate) const DUE_TIMES: &str = "background tasks run when they are due";
pub(crate) const EARLY: &str =
    "controller listeners are served from the start, client listeners once the node is ready";
pub(crate) const FAST_START: &str = "a start that cannot succeed fails immediately";
pub(crate) const GROUP_COMMIT: &str = "the log itself groups writes";
pub(crate) const GROWING_SEGMENTS: &str = "the file of a segment grows with its records";
pub(crate) const INLINE: &str = "assignments need no thread of their own";
pub(crate) const MEMORY: &str = "ottla.memory.budget limits the memory of the whole node";
pub(crate) const METADATA_LOG: &str = "the metadata log is stored like any other log";
pub(crate) const NO_DELETE_DELAY: &str = "deleted segments leave the disk within a minute, their copies in the write-ahead log within ten, and only a backup can bring them back";
pub(crate) const NO_JVM: &str = "Ottla has no JVM and loads no Java classes";
pub(crate) const NO_PURGATORY: &str = "Ottla has no purgatory to purge";
pub(crate) const NO_RENEWAL: &str =
    "Ottla gets a Kerberos ticket itself, when a connection needs one";
pub(crate) const NO_SECURITY: &str = "this version does not support OAuth client assertions";
pub(crate) const NO_SCOPES: &str = "rights come from ACLs, not from scopes";
pub(crate) const OWN_TIER: &str =
    "Ottla's tier needs no plugin, and is turned on by ottla.tier.url";
pub(crate) const TIER_END: &str = "a new replica always begins at the end of the tier";
pub(crate) const TIER_WAIT: &str = "a fetch without other records waits up to 5 s for the tier";
pub(crate) const NO_TWO_PHASE_COMMIT: &str =
    "this version does not support two-phase commit with other systems";
pub(crate) const DIR_FAILURE: &str =
    "the node reports a failed directory until the controller knows about it";
pub(crate) const ON_DEMAND: &str = "a node requests a token when a new connection needs one";
pub(crate) const ON_NEW_TOPICS: &str = "expressions are matched again when topics change";
pub(crate) const ONE_ASSIGNOR: &str = "share groups always use the assignor simple";
pub(crate) const ONE_LZ4_LEVEL: &str = "the log compresses lz4 at one level";
pub(crate) const ONE_MOVER: &str = "one task moves replicas between directories";
pub(crate) const OPERATING_SYSTEM: &str = "Ottla leaves this to the operating system";
pub(crate) const OWN_BUFFERS: &str = "compaction chooses the size of its buffers";
pub(crate) const OWN_METRICS: &str = "Ottla has its own metrics";
pub(crate) const OWN_THREADS: &str = "Ottla chooses its threads by the number of processors";
pub(crate) const OWN_THROTTLE: &str = "Ottla's throttle uses no samples";
pub(crate) const PEER_LIMITS: &str = "connections between nodes have limits of their own";
pub(crate) const RECOVERY: &str =
    "the size of the write-ahead log limits recovery, which needs no extra threads";
pub(crate) const STABLE: &str = "unstable versions are never served";
pub(crate) const STICKY_ALONE: &str = "streams groups always use the assignor sticky";
pub(crate) const NO_WARMUPS: &str = "as in Kafka 4.4, no member gets warm-up tasks";
pub(crate) const TWO_SNAPSHOTS: &str =
    "the node keeps the last two snapshots, and the metadata log from the older one on";
