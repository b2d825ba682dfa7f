//! With the default settings, a command gives the right result, or it fails. None of these cases may end in a warning and exit code 0.

use crate::node::Node;
use crate::shell::{BashSession, bash};

const START: &str = "unset OTTLA_HTTP_LISTEN; exec ottla server -d data -l 127.0.0.1:0 -s ottla.http.listen=127.0.0.1:0 \
    -s offsets.topic.num.partitions=1 -s share.coordinator.state.topic.num.partitions=1 -s transaction.state.log.num.partitions=1 2> log";

/// Runs a script, and compares its whole output. `fails TEXT COMMAND…` prints the exit code of a command that must print the text.
#[track_caller]
fn prints(script: &str, expected: &str) {
    let prepare = r#"export OTTLA_BOOTSTRAP=$B OTTLA_REGISTRY=$(grep -om1 'http://127[0-9.:]*' log)
        fails() { local text=$1; shift; "$@" > out 2>&1 || echo "exit $?"; grep -qe "$text" out || cat out; }
        create() { ottla topic create "$@" > /dev/null; }"#;
    let ended = BashSession::new("", START).run(&format!("{prepare}\n{script}"));
    assert_eq!((ended.code, &*ended.out), (Some(0), expected), "{ended:?}");
}

#[test]
fn a_new_group_keeps_its_failed_jobs_as_long_as_their_topic_does() {
    prints(
        r#"create jobs -c retention.ms=-1
        echo a.png | ottla produce jobs
        ottla queue work jobs --exit -- sh -c 'exit 65'
        ottla consume dlq.jobs -n 1
        ottla config get retention.ms --topic dlq.jobs -o jsonl | grep -o '"value":"-1"'
        # The node creates the topic if a worker could not.
        ottla topic delete dlq.jobs > /dev/null
        ottla queue redrive jobs-workers
        echo b.png | ottla produce jobs
        ottla queue work jobs --exit -- sh -c 'exit 65'
        ottla consume dlq.jobs -n 1
        ottla config get retention.ms --topic dlq.jobs -o jsonl | grep -o '"value":"-1"'
        fails 'were given up' ottla queue work jobs -g other --no-dead-letters --exit -- sh -c 'exit 65'"#,
        "a.png\n\"value\":\"-1\"\ndead letters sent back: 0\nb.png\n\"value\":\"-1\"\nexit 1\n",
    );
}

#[test]
fn a_user_without_rights_on_schemas_sends_and_works_on_binary_jobs() {
    let start = format!(
        "{START} -s authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer -s allow.everyone.if.no.acl.found=true"
    );
    let script = r"ottla acl allow other --consumer --topic _schemas --group other $S
        printf '\0\0\0\30ftyp\n' | ottla produce films $S
        ottla queue work films --exit $S -- od -An -tx1";
    BashSession::new("", &start).check(script, true, "00 00 00 18 66");
}

#[test]
fn the_default_group_of_a_webhook_belongs_to_one_url() {
    prints(
        r#"create alerts
        ottla queue push alerts http://127.0.0.1:1/pager --exit
        fails '-g alerts-push' ottla queue push alerts http://127.0.0.1:1/archive --exit
        ottla queue push alerts http://127.0.0.1:1/archive -g alerts-push --exit
        ottla queue push alerts http://127.0.0.1:1/archive --exit
        fails 'another URL' ottla queue push alerts http://127.0.0.1:1/pager --exit
        printf '\0\0\0\0\143{}\n' | ottla produce alerts
        ottla queue push alerts http://127.0.0.1:1/archive --exit 2>&1 | grep -c 'registry has nothing.*dead letter'"#,
        "exit 2\nexit 2\n1\n",
    );
}

#[test]
fn an_export_waits_for_an_open_transaction_or_fails() {
    prints(
        r#"create orders
        echo first | ottla produce orders
        mkfifo input
        ottla produce orders --transactional-id other < input &
        exec 3> input
        echo open >&3
        ottla consume orders --isolation uncommitted -n 2
        seq 100 | ottla produce orders
        fails 'open transaction' ottla consume orders --count --timeout 2
        ottla consume orders --exit -o jsonl --timeout 1 | fails 'records are missing' ottla produce copy -i jsonl
        mkfifo export
        ottla consume orders --exit -o jsonl > export 3>&- &
        { read -r first; kill $!; grep -c export_error; } < export
        ottla consume orders --count 3>&- &
        exec 3>&-
        wait"#,
        "first\nopen\nexit 6\nexit 2\n1\n102\n",
    );
}

#[test]
fn plain_input_gets_the_schema_of_its_topic() {
    prints(
        r#"create t
        echo '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}' > order.avsc
        ottla schema add t-value order.avsc > /dev/null
        echo '{"id":1}' | ottla produce t
        echo '{"key":"ann","value":{"id":2}}' | ottla produce t -i jsonl
        ottla consume t -n 1 -o jsonl | ottla produce t -i jsonl
        echo '{"key":"ann","value":null}' | ottla produce t -i jsonl
        echo word | fails --no-schema ottla produce t
        echo word | fails 'nothing was sent' ottla produce t --registry http://127.0.0.1:1
        echo word | ottla produce other --registry http://127.0.0.1:1
        ottla consume t --exit -f '%S '
        ottla queue work t -n 1 -- cat
        printf '\0\0\0\0\143{}\n' | ottla produce t
        fails 'not be decoded' ottla consume t --exit --decode
        echo '{"items":{"type":"integer"}}' > list.json
        ottla schema add lists-value list.json --type json > /dev/null
        printf '[]\n[1,2]\n' | ottla produce lists
        ottla consume lists --exit --decode
        echo '"string"' > key.avsc
        ottla schema add lists-key key.avsc > /dev/null
        echo 'ann:[3]' | ottla produce lists -K : --schema --no-schema
        ottla consume lists --from 2 --exit -f '%k\n'
        ottla schema add logs-value key.avsc > /dev/null
        printf '[1/3 building\n\ndone\n' | ottla produce logs
        ottla consume logs --count
        printf '[\n4\n]\n\n' | ottla produce lists
        ottla consume lists --from 3 --exit --decode"#,
        "exit 2\nexit 3\n6 6 6 -1 {\"id\":1}exit 1\n[]\n[1,2]\nann\n3\n[4]\n",
    );
}

#[test]
fn an_export_that_would_revive_keys_fails() {
    prints(
        r#"create users -p 2 -c cleanup.policy=compact
        record() { echo "{\"key\":\"$1\",\"value\":$2,\"partition\":$3,\"timestamp\":170000000000$4}"; }
        (record a 1 0 1; record a null 1 2; record b 1 1 1; record b 2 0 2) | ottla produce users -i jsonl --keep-partition --keep-timestamp
        fails --last-by-key ottla consume users --exit -o jsonl
        ottla consume users --exit -o jsonl | fails 'export has failed' ottla produce copy -i jsonl
        create whole half -p 2
        ottla consume users --exit -o jsonl | fails --keep-timestamp ottla produce half -i jsonl --keep-partition
        ottla consume users --exit -o jsonl | ottla produce whole -i jsonl --keep-partition --keep-timestamp
        ottla consume whole --count
        ottla consume users --last-by-key -f '%k=%v\n'
        fails --allow-data-loss ottla topic alter users -p 3
        ottla topic alter users -p 3 --allow-data-loss"#,
        "exit 1\nexit 2\nexit 2\n4\nb=2\nexit 2\nusers changed\n",
    );
}

#[test]
fn nothing_is_guessed() {
    prints(
        r#"create t
        printf '{"n":1}\n{"n":"two"}\n' | ottla produce t
        fails 'ends at offset 2' ottla consume t --from 1700000000 --exit
        fails 'ends at offset 2' ottla group seek g --topic t --to 3
        fails 'could not judge 1' ottla consume t --count --where 'value.n > 0'
        fails --allow-data-loss ottla topic alter t -c retention.ms=7
        ottla topic alter t -c retention.ms=-1 > /dev/null
        fails --allow-data-loss ottla config unset retention.ms --topic t
        echo '{"value":1,"timestamp":1700000000}' | fails milliseconds ottla produce t -i jsonl --keep-timestamp
        printf 'Orders,April\ncity,total\nOslo,30\n' | fails --header-row ottla produce t -i csv
        printf 'city,total\nOslo,30\nLima,5\nRome,none\n' | fails '"none" in row 4' ottla produce t -i csv
        printf 'Ort\tMenge\tPreis\nBonn\t1.234\t19,90\n' | ottla produce t -i csv
        ottla consume t --from 2 --exit"#,
        &format!(
            "exit 2\nexit 2\nexit 1\n{}{}",
            "exit 2\n".repeat(5),
            "{\"Ort\":\"Bonn\",\"Menge\":\"1.234\",\"Preis\":\"19,90\"}\n"
        ),
    );
}

#[test]
fn kafkas_scripts_fail_after_a_loss() {
    prints(
        r#"create prices -c cleanup.policy=compact
        echo 'no key' | fails ERROR kafka-console-producer $S --topic prices
        echo '{"partitions":[{"topic":"prices","partition":0,"offset":9}]}' > delete.json
        fails error: kafka-delete-records $S --offset-json-file delete.json
        fails Error: kafka-consumer-groups $S --group g --reset-offsets --to-earliest --topic prices:7 --execute
        fails bootstrap-server env -u OTTLA_BOOTSTRAP kafka-topics --zookeeper other:2181 --delete --topic prices"#,
        &"exit 1\n".repeat(4),
    );
}

#[test]
fn the_registry_refuses_another_unit() {
    prints(
        r#"echo '{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}' > price.avsc
        echo '{"type":"long","logicalType":"timestamp-millis"}' > time.avsc
        for name in price time; do
            ottla schema add $name $name.avsc > /dev/null
            sed -i 's/"scale":2/"scale":4/; s/millis/micros/' $name.avsc
            fails 'logical type' ottla schema check $name $name.avsc
        done"#,
        &"exit 1\n".repeat(2),
    );
}

#[test]
fn a_table_in_a_folder_has_uris_and_refuses_a_column_in_another_case() {
    prints(
        r#"echo '{"userId":9007199254740993}' | ottla produce t
        fails 'another case' ottla lake t --to $PWD/lake --columns userid:long --exit
        ottla lake t --to $PWD/lake --columns userId:double --exit 2>&1 | grep -o '1 with a kafka_error' | head -1
        grep -o '"location":"file:///\|"total-position-deletes":"0"' lake/t/metadata/v1.metadata.json
        # One odd record does not stop a table that has rows.
        echo '{"USERID":1}' | ottla produce t
        ottla lake t --to $PWD/lake --columns userId:double --exit > /dev/null"#,
        "exit 1\n1 with a kafka_error\n\"location\":\"file:///\n\"total-position-deletes\":\"0\"\n",
    );
}

#[test]
fn a_nodes_file_raises_only_the_minimum_that_the_controller_has_stored() {
    let restart_with = |BashSession { node, folder }, minimum: u8| {
        node.signal("TERM");
        node.wait();
        let start = format!("{START} -s min.insync.replicas={minimum}");
        BashSession { node: Node::start(&mut bash(&folder, &start)), folder }
    };
    let mistyped = restart_with(BashSession::new("", START), 22);
    let session = restart_with(mistyped, 2);
    session.check("ottla config get min.insync.replicas -o jsonl -b $B", true, r#""value":"2""#);
    session.check(
        "ottla cluster health -b $B; ottla config set min.insync.replicas=2 -b $B",
        true,
        "healthy",
    );
    restart_with(session, 3).check("ottla cluster health -b $B", false, "node 1 asks for 3");
}
