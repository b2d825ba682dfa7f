//! The envelope of all version 3 responses: a kind, the cluster's id, and links.

use ottla_client::Admin;
use ottla_client::cluster::Topic;
use ottla_env::os::OsEnv;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::topics;
use serde_json::{Value, json};

/// A longer list is serialized in a worker slot, off the network threads.
const SHORT_LIST_MAX: usize = 50;
pub(super) const LIST_END: &str = "]}";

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
        let cluster_id = call.node()?.gateway.cluster_id().to_owned();
        let asked = call.parameter("cluster");
        if !asked.is_empty() && asked != cluster_id {
            return Err(HttpError::new(
                404,
                format!("this node belongs to the cluster {cluster_id}, not to {asked:?}"),
            ));
        }
        let url = format!("{}/v3/clusters/{cluster_id}", call.base_url());
        Ok(ClusterCall { admin: Admin::new(call.client()?), call, cluster_id, url })
    }

    /// The topic named in the URL.
    pub(super) async fn topic(&self) -> HttpResult<Topic> {
        Ok(self.admin.describe_topic(&topics::of_path(&self.call)?.name).await?)
    }

    /// Returns the broker id in the path, after checking that the broker exists. The admin client would retry an unknown broker
    /// until it times out.
    pub(super) async fn broker(&self) -> HttpResult<i32> {
        let wanted = self.call.parameter("broker");
        let known = self.admin.client().metadata(Some(&[])).await?;
        let found = wanted.parse().ok().filter(|id| known.brokers.contains_key(id));
        found.ok_or_else(|| HttpError::new(404, format!("there is no broker {wanted:?}")))
    }

    /// Adds the envelope to `fields`, and a link to each of `related` below the resource.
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
        for pair in segments.chunks(2) {
            match pair {
                [kind, value] => name.extend(["/", kind.trim_end_matches('s'), "=", value]),
                [last] if !last.contains('?') => name.extend(["/", last]),
                _ => {}
            }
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

    /// Builds the response to a request for a list.
    pub(super) fn list(
        &self,
        kind: &str,
        data: impl IntoIterator<Item = Value>,
    ) -> HttpResult<HttpResponse> {
        let mut text = self.list_start(kind);
        let mut memory = self.call.node()?.memory.hold(0)?;
        for (index, entry) in data.into_iter().enumerate() {
            text.extend([if index > 0 { "," } else { "" }, &entry.to_string()]);
            memory.resize(text.len())?;
        }
        Ok(answer::whole(JSON, memory.with(text + LIST_END)))
    }

    /// Like [`Self::list`], for `count` entries at most. `data` should make them one at a time: as a value, each takes
    /// ten times the memory of its text.
    pub(super) async fn long_list<I: IntoIterator<Item = Value>>(
        &self,
        kind: &str,
        count: usize,
        data: impl FnOnce() -> I,
    ) -> HttpResult<HttpResponse> {
        self.call.work(count > SHORT_LIST_MAX)?.run(async { self.list(kind, data()) }).await
    }

    /// The text of a list before its first entry.
    pub(super) fn list_start(&self, kind: &str) -> String {
        let own = format!("{}{}", self.call.base_url(), self.call.head.uri.path());
        let metadata = json!({"self": own, "next": null});
        format!(r#"{{"kind":"{kind}List","metadata":{metadata},"data":["#)
    }

    /// Builds the response with the one entry whose `field` has the value of `{parameter}` in the path.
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
