//! Credentials and clients for S3, Google Cloud Storage and Azure.
//!
//! Without credentials, each client would query the instance metadata service, and hang on a machine that has none. So using that
//! service must also be requested with a variable.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use crate::transport::StoreTransport;
use crate::variables::StoreVariables;

pub(crate) struct Cloud {
    pub(crate) scheme: &'static str,
    /// The prefix of the cloud's environment variables.
    pub(crate) prefix: &'static str,
    /// Each set of variables that is enough to log in.
    logins: &'static [&'static [&'static str]],
    pub(crate) usual_keys: &'static str,
    machine_login: &'static str,
    pub(crate) reads_tails: bool,
    pub(crate) build: BuildClient,
}

type BuildClient = fn(
    &str,
    &StoreVariables,
    StoreTransport,
    Duration,
) -> object_store::Result<Arc<dyn ObjectStore>>;

pub(crate) const CLOUDS: [Cloud; 3] = [
    Cloud {
        scheme: "s3",
        prefix: "AWS_",
        logins: &[
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
            &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
            &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
            &["AWS_METADATA_ENDPOINT"],
        ],
        usual_keys: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        machine_login: "AWS_METADATA_ENDPOINT=http://169.254.169.254",
        reads_tails: true,
        build: s3,
    },
    Cloud {
        scheme: "gs",
        prefix: "GOOGLE_",
        logins: &[
            &["GOOGLE_APPLICATION_CREDENTIALS"],
            &["GOOGLE_SERVICE_ACCOUNT"],
            &["GOOGLE_SERVICE_ACCOUNT_KEY"],
            &["GOOGLE_BEARER_TOKEN"],
            &["GCE_METADATA_HOST"],
        ],
        usual_keys: "GOOGLE_APPLICATION_CREDENTIALS",
        machine_login: "GCE_METADATA_HOST=metadata.google.internal",
        reads_tails: true,
        build: google,
    },
    Cloud {
        scheme: "az",
        prefix: "AZURE_",
        logins: &[
            &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"],
            &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_SAS_TOKEN"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
            &["AZURE_CREDENTIAL_TYPE"],
        ],
        usual_keys: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
        machine_login: "AZURE_CREDENTIAL_TYPE=managed_identity",
        reads_tails: false,
        build: azure,
    },
];

impl Cloud {
    /// Returns the variables that the user must set, if the environment has no complete set of credentials.
    pub(crate) fn missing_keys(&self, variables: &StoreVariables) -> Option<String> {
        let Cloud { usual_keys, machine_login, .. } = self;
        let has_keys = self.logins.iter().any(|names| variables.has_all(names));
        (!has_keys)
            .then(|| format!("set {usual_keys}, or {machine_login} for the role of this machine"))
    }
}

/// Builds a client for any of the three clouds. It is a macro because their builders have the same methods but no common trait.
macro_rules! client {
    ($name:ident, $builder:ident, $prefix:literal, $with_bucket:ident) => {
        fn $name(
            bucket: &str,
            variables: &StoreVariables,
            transport: StoreTransport,
            retried_for: Duration,
        ) -> object_store::Result<Arc<dyn ObjectStore>> {
            let mut builder = $builder::new();
            for (key, value) in variables.keys($prefix) {
                builder = builder.with_config(key, value);
            }
            let builder = builder.$with_bucket(bucket).with_http_connector(transport);
            Ok(Arc::new(builder.with_retry(retries(retried_for)).build()?))
        }
    };
}

client!(s3, AmazonS3Builder, "AWS_", with_bucket_name);
client!(google, GoogleCloudStorageBuilder, "GOOGLE_", with_bucket_name);
client!(azure, MicrosoftAzureBuilder, "AZURE_", with_container_name);

/// A request that the store refuses for the moment is retried for this time. Callers have retries of their own.
pub(crate) const REQUEST_RETRIED_FOR: Duration = Duration::from_secs(10);
/// The retry time for the requests of a multipart upload. It is longer, because a failure would waste all parts that the store has
/// accepted.
pub(crate) const PART_RETRIED_FOR: Duration = Duration::from_secs(100);

fn retries(retry_timeout: Duration) -> RetryConfig {
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(2),
        base: 3.0,
    };
    RetryConfig { backoff, max_retries: usize::MAX, retry_timeout }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_the_keys_is_not_enough_and_the_advice_names_them() {
        let half = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", ""),
            ("AZURE_STORAGE_ACCOUNT_NAME", "a"),
        ];
        let variables = StoreVariables::new(half.map(|(name, value)| (name.into(), value.into())));
        for cloud in &CLOUDS {
            assert!(cloud.missing_keys(&variables).unwrap().contains(cloud.usual_keys));
        }
    }
}
