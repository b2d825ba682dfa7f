//! `ottla top`, and the lag in `ottla group`.

use crate::shell::BashSession;

const START: &str = "exec ottla server --listen 127.0.0.1:0 --data data \
    --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
    --set allow.everyone.if.no.acl.found=true";

#[test]
fn top_and_the_list_of_groups_show_what_the_acls_allow() {
    let here = BashSession::new("", START);
    let prepare = r#"
        ottla topic create open $S; ottla topic create shut $S; ottla topic create blind $S
        ottla top $S -i 1
        for topic in open shut blind; do seq 3 | ottla produce $topic $S; done
        ottla group seek far -t open -t shut --to 0 $S; ottla group seek near -t open --to 2 $S"#;
    here.check(prepare, true, "broker,voter*  up");
    let rows = |line: &str, columns: &str| {
        let ended = here.run(&format!("{line} | awk '{columns}'"));
        ended.out.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let lags = || rows("ottla group list $S", "NR > 1 { print $1, $5 }");
    let top = || {
        let wanted = r#"/^(open|shut|blind) / { print $1 } /^ottla / { print $2, $3 }
            /^(far|near) / { print $1, $6, $7 != "-" }"#;
        rows("ottla top $S -i 1", wanted).join(", ")
    };
    assert_eq!(lags(), ["far 6", "near 1"]);
    let all =
        "blind, open, shut, far 6 1, near 1 1, ANONYMOUS blind, ANONYMOUS open, ANONYMOUS shut";
    assert_eq!(top(), all);
    assert_eq!(
        rows("ottla group describe near far $S", "/^group/ { print $2, $NF }"),
        ["near, 1", "far, 6"]
    );
    let both = here.run("ottla group describe near far -o json $S").out;
    assert_eq!(both.parse::<serde_json::Value>().unwrap()[1]["group"], "far");
    assert_eq!(here.run("ottla group describe near nobody $S").code, Some(5));
    here.check(
        "ottla group seek near -t blind --to 0 $S; ottla group delete near -t blind $S",
        true,
        "near in blind deleted",
    );
    assert_eq!(here.run("ottla group delete near -t blind $S").code, Some(5));

    let deny = "ottla acl allow ann --operation read --topic shut $S
        ottla acl allow '*' --operation describe --topic blind $S
        ottla acl allow ann --operation describe --cluster $S";
    here.check(deny, true, "");
    assert_eq!(lags(), ["far 3", "near 1"]);
    assert_eq!(top(), "blind, open, far 3 1, near 1 1, ANONYMOUS open");
}
