//! Reads the groups of a user from the claims of a token.

use serde_json::Value;

/// The groups that an issuer names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClaimedGroups {
    /// Sorted, and exactly as the issuer writes them.
    pub names: Vec<String>,
    /// The issuer says that it has left the groups out. Microsoft Entra does so for a user with more than 200.
    pub are_omitted: bool,
}

impl ClaimedGroups {
    pub const OMITTED: &str = "the provider has left this user's groups out of the token (_claim_names), so they grant nothing; \
        let it send only the groups that are assigned to this application";

    /// The claim may be a list of names, one name, or an object with an object for each name, as Zitadel writes its roles.
    pub fn read(claims: &Value, claim_name: &str) -> ClaimedGroups {
        let Some(claim) = find(claims, claim_name) else {
            let are_omitted = claims["_claim_names"].get(claim_name).is_some();
            return ClaimedGroups { names: Vec::new(), are_omitted };
        };
        let listed = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
        let names = listed.iter().filter_map(Value::as_str).filter(|name| !name.is_empty());
        let mut names = Vec::from_iter(names.map(str::to_owned));
        let members =
            claim.as_object().into_iter().flatten().filter(|(_, member)| member.is_object());
        names.extend(members.map(|(name, _)| name.clone()));
        names.sort_unstable();
        names.dedup();
        ClaimedGroups { names, are_omitted: false }
    }
}

/// Finds a claim such as `realm_access.roles`. A point may also be part of a name, as in `https://example.com/groups`.
pub(super) fn find<'a>(claims: &'a Value, path: &str) -> Option<&'a Value> {
    let below = |(at, _)| find(claims.get(&path[..at])?, &path[at + 1..]);
    let whole = claims.get(path).filter(|claim| !claim.is_null());
    whole.or_else(|| path.match_indices('.').find_map(below))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_read_as_providers_write_them() {
        for (claims, claim_name, names, are_omitted) in [
            (json!({"groups": ["b", "/ops", "b", 7, ""]}), "groups", &["/ops", "b"][..], false),
            (json!({"groups": "Domain Users, East"}), "groups", &["Domain Users, East"], false),
            (json!({"access": {"a.b": {"roles": ["x"]}}}), "access.a.b.roles", &["x"], false),
            (
                json!({"https://example.com/groups": ["x"]}),
                "https://example.com/groups",
                &["x"],
                false,
            ),
            (json!({"roles": {"x": {}, "y": false}}), "roles", &["x"], false),
            (json!({"roles": ["x"]}), "groups", &[], false),
            (json!({"_claim_names": {"groups": "src1"}}), "groups", &[], true),
        ] {
            let names = names.iter().map(ToString::to_string).collect();
            assert_eq!(
                ClaimedGroups::read(&claims, claim_name),
                ClaimedGroups { names, are_omitted },
                "{claims}"
            );
        }
    }
}
