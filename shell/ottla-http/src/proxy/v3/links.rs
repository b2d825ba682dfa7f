//! The frame of all answers: a kind, the cluster's id, and links.

use ottla_client::Admin;
use ottla_env::os::OsEnv;
use serde_json::{Value, json};

use crate::answer::{self, HttpResponse, JSON};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};

/// A request to this node's cluster.
pub(super) struct ClusterCall {
    pub(super) call: HttpCall,
    pub(super) admin: Admin<OsEnv>,
    pub(super) cluster_id: String,
    /// The cluster's URL. All paths here are below it.
    url: String,
}

impl ClusterCall {
    pub(super) fn new(call: HttpCall) -> HttpResult<ClusterCall> {
        let (cluster_id, asked) =
            (call.node()?.gateway.cluster_id().to_owned(), call.parameter("cluster"));
        if !asked.is_empty() && asked != cluster_id {
            return Err(HttpError::new(
                404,
                format!("this node belongs to the cluster {cluster_id}, not to {asked:?}"),
            ));
        }
        let url = format!("{}/v3/clusters/{cluster_id}", call.base_url());
        Ok(ClusterCall { admin: Admin::new(call.client()?), call, cluster_id, url })
    }

    /// Adds the frame to `fields`, and a link to each of `related` below the resource.
    pub(super) fn resource(
        &self,
        kind: &str,
        path: &str,
        related: &[&str],
        mut fields: Value,
    ) -> Value {
        fields["kind"] = kind.into();
        fields["cluster_id"] = self.cluster_id.as_str().into();
        let mut name = format!("crn:///kafka={}", self.cluster_id);
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        for pair in segments.chunks_exact(2) {
            name.extend(["/", pair[0].trim_end_matches('s'), "=", pair[1]]);
        }
        fields["metadata"] = json!({"self": format!("{}{path}", self.url), "resource_name": name});
        for name in related {
            fields[name.replace('-', "_")] = self.link(&format!("{path}/{name}"));
        }
        fields
    }

    pub(super) fn link(&self, path: &str) -> Value {
        json!({"related": format!("{}{path}", self.url)})
    }

    /// The answer to a request for a list.
    pub(super) fn list(
        &self,
        kind: &str,
        data: impl IntoIterator<Item = Value>,
    ) -> HttpResult<HttpResponse> {
        let own = format!("{}{}", self.call.base_url(), self.call.head.uri.path());
        let mut list =
            json!({"kind": format!("{kind}List"), "metadata": {"self": own, "next": null}});
        list["data"] = data.into_iter().collect();
        answer::json(JSON, &list)
    }

    /// The answer to a request for the entry whose `field` has the value of `{parameter}` in the path.
    pub(super) fn pick(
        &self,
        all: Vec<Value>,
        field: &str,
        parameter: &str,
    ) -> HttpResult<HttpResponse> {
        let wanted = self.call.parameter(parameter);
        let found = all.iter().find(|one| {
            one[field] == wanted || wanted.parse::<i64>().is_ok_and(|id| one[field] == id)
        });
        answer::json(
            JSON,
            found.ok_or_else(|| {
                HttpError::new(404, format!("there is no {parameter} {wanted:?}"))
            })?,
        )
    }
}
