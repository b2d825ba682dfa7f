//! Keys of TLS. Each listener may have its own values, so they are read by name: see `secured`.

use crate::check::Check;
use crate::keys::reason::NO_JVM;

keys! {
    /// TLS.
    TlsConfig in Broker for Listeners;
    fields {
    }
    shared {
        /// Whether a new keystore may name another distinguished name.
        Boolean "ssl.allow.dn.changes" = "false", Check::Any, ReadOnly, Low;
        /// Whether a new keystore may name other host names.
        Boolean "ssl.allow.san.changes" = "false", Check::Any, ReadOnly, Low;
        /// Cipher suites that are offered.
        List "ssl.cipher.suites" = "", Check::Any, PerBroker, Medium;
        /// Whether clients must present a certificate.
        String "ssl.client.auth" = "none", Check::OneOf(&["required", "requested", "none"]),
            PerBroker, Medium;
        /// TLS versions that are offered.
        List "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3", Check::Any,
            PerBroker, Medium;
        /// How a server's name is checked against its certificate.
        String "ssl.endpoint.identification.algorithm" = "https", Check::Any,
            PerBroker, Low;
        /// Password of the private key.
        Password "ssl.key.password" = null, Check::Any, PerBroker, Medium;
        /// Certificate chain, as PEM text.
        Password "ssl.keystore.certificate.chain" = null, Check::Any,
            PerBroker, Medium;
        /// Private key, as PEM text.
        Password "ssl.keystore.key" = null, Check::Any, PerBroker, Medium;
        /// File of the keystore.
        String "ssl.keystore.location" = null, Check::Any, PerBroker, Medium;
        /// Password of the keystore.
        Password "ssl.keystore.password" = null, Check::Any, PerBroker, Medium;
        /// Format of the keystore: PEM, PKCS12, JKS or JCEKS. Ottla recognizes each by its content.
        String "ssl.keystore.type" = "JKS", Check::Any, PerBroker, Medium;
        /// How a certificate's distinguished name becomes a principal.
        String "ssl.principal.mapping.rules" = "DEFAULT", Check::Any, ReadOnly, Low;
        /// Newest TLS version that is offered.
        String "ssl.protocol" = "TLSv1.3", Check::Any, PerBroker, Medium;
        /// Trusted certificates, as PEM text.
        Password "ssl.truststore.certificates" = null, Check::Any, PerBroker, Medium;
        /// File of the truststore.
        String "ssl.truststore.location" = null, Check::Any, PerBroker, Medium;
        /// Password of the truststore.
        Password "ssl.truststore.password" = null, Check::Any, PerBroker, Medium;
        /// Format of the truststore: PEM, PKCS12, JKS or JCEKS. Ottla recognizes each by its content.
        String "ssl.truststore.type" = "JKS", Check::Any, PerBroker, Medium;
    }
    accepted {
        /// A Java class that makes TLS engines.
        Class "ssl.engine.factory.class" = null, Check::Any, PerBroker, Low => NO_JVM;
        /// Java's key manager.
        String "ssl.keymanager.algorithm" = "SunX509", Check::Any, PerBroker, Medium => NO_JVM;
        /// Java security provider for TLS.
        String "ssl.provider" = null, Check::Any, PerBroker, Medium => NO_JVM;
        /// Java's source of randomness for TLS.
        String "ssl.secure.random.implementation" = null, Check::Any, PerBroker, Low => NO_JVM;
        /// Java's trust manager.
        String "ssl.trustmanager.algorithm" = "PKIX", Check::Any, PerBroker, Medium => NO_JVM;
    }
}
