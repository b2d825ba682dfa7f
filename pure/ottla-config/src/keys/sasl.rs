//! Keys of SASL.

use crate::check::{Check, at_least};
use crate::keys::reason::{NO_JVM, NO_RENEWAL, ON_DEMAND};
use crate::value::Password;

keys! {
    /// SASL.
    SaslConfig in Broker for AllNodes;
    fields {
        /// SASL mechanisms that are offered: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI.
        enabled_mechanisms: Vec<String> = "GSSAPI", Check::Any, "sasl.enabled.mechanisms",
            PerBroker, Medium, for Listeners;
        /// Login module and its options, users among them.
        jaas_config: Option<Password> = null, Check::Any, "sasl.jaas.config", PerBroker, Medium, for Mechanisms;
        /// Largest SASL message that is read.
        server_max_receive_size: i32 = "524288", Check::Any, "sasl.server.max.receive.size",
            ReadOnly, Medium;
        /// Delay of the response to a failed authentication.
        failed_delay_ms: i32 = "100", at_least(0), "connection.failed.authentication.delay.ms",
            ReadOnly, Low;
        /// Longest time before a SASL client must authenticate again. With 0 it need not.
        max_reauth_ms: i64 = "0", Check::Any, "connections.max.reauth.ms", ReadOnly, Medium, for Mechanisms;
    }
    shared {
        /// SASL mechanism between brokers.
        String "sasl.mechanism.inter.broker.protocol" = "GSSAPI", Check::Any,
            PerBroker, Medium;
        /// SASL mechanism towards the controller.
        String "sasl.mechanism.controller.protocol" = "GSSAPI", Check::Any,
            ReadOnly, High;
        /// How a Kerberos principal becomes the name of a user.
        List "sasl.kerberos.principal.to.local.rules" = "DEFAULT", Check::Any, PerBroker, Medium, for Mechanisms;
        /// The first part of the other nodes' Kerberos principals. By default it is `serviceName` of the login module, or else `kafka`.
        String "sasl.kerberos.service.name" = null, Check::Any, PerBroker, Medium, for Mechanisms;
    }
    accepted {
        /// A Java class that answers SASL client callbacks.
        Class "sasl.client.callback.handler.class" = null, Check::Any, ReadOnly, Medium => NO_JVM;
        /// A Java class that answers SASL server callbacks.
        Class "sasl.server.callback.handler.class" = null, Check::Any, ReadOnly, Medium => NO_JVM;
        /// A Java class that answers login callbacks.
        Class "sasl.login.callback.handler.class" = null, Check::Any, ReadOnly, Medium => NO_JVM;
        /// A Java class that logs in.
        Class "sasl.login.class" = null, Check::Any, ReadOnly, Medium => NO_JVM;
        /// Time limit of a connection to the authentication provider.
        Int "sasl.login.connect.timeout.ms" = null, Check::Any, ReadOnly, Low => ON_DEMAND;
        /// Time limit of a read from the authentication provider.
        Int "sasl.login.read.timeout.ms" = null, Check::Any, ReadOnly, Low => ON_DEMAND;
        /// Time before expiry at which a login is refreshed at the latest.
        Short "sasl.login.refresh.buffer.seconds" = "300", Check::Any,
            PerBroker, Medium => ON_DEMAND;
        /// Shortest time between two refreshes of a login.
        Short "sasl.login.refresh.min.period.seconds" = "60", Check::Any,
            PerBroker, Medium => ON_DEMAND;
        /// Share of a login's lifetime after which it is refreshed.
        Double "sasl.login.refresh.window.factor" = "0.8", Check::Any,
            PerBroker, Medium => ON_DEMAND;
        /// Jitter of a login's refresh.
        Double "sasl.login.refresh.window.jitter" = "0.05", Check::Any,
            PerBroker, Medium => ON_DEMAND;
        /// Longest pause between two tries of a login.
        Long "sasl.login.retry.backoff.max.ms" = "10000", Check::Any, ReadOnly, Low => ON_DEMAND;
        /// Pause between two tries of a login.
        Long "sasl.login.retry.backoff.ms" = "100", Check::Any, ReadOnly, Low => ON_DEMAND;
        /// Path of kinit.
        String "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", Check::Any,
            PerBroker, Medium => NO_RENEWAL;
        /// Shortest time between two Kerberos logins.
        Long "sasl.kerberos.min.time.before.relogin" = "60000", Check::Any,
            PerBroker, Medium => NO_RENEWAL;
        /// Jitter of the renewal of a Kerberos ticket.
        Double "sasl.kerberos.ticket.renew.jitter" = "0.05", Check::Any,
            PerBroker, Medium => NO_RENEWAL;
        /// Share of a Kerberos ticket's lifetime after which it is renewed.
        Double "sasl.kerberos.ticket.renew.window.factor" = "0.8", Check::Any,
            PerBroker, Medium => NO_RENEWAL;
    }
}
