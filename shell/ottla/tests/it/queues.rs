//! `ottla queue` against a node, with real commands as its jobs.

use crate::shell::BashSession;

const START: &str =
    "exec ottla server -d data -l 127.0.0.1:0 -s group.share.min.record.lock.duration.ms=1000";

/// Runs a script against a node with the topics `jobs` and `dlq.jobs`, and compares its whole output.
#[track_caller]
fn prints(script: &str, expected: &str) {
    let prepare = "export OTTLA_BOOTSTRAP=$B
        ottla topic create jobs > /dev/null
        ottla topic create dlq.jobs -c errors.deadletterqueue.group.enable=true > /dev/null
        setting() { ottla config set \"$@\" --group jobs-workers > /dev/null; }";
    let ended = BashSession::new("", START).run(&format!("{prepare}\n{script}"));
    assert_eq!((ended.code, &*ended.out), (Some(0), expected), "{ended:?}");
}

#[test]
fn the_exit_code_decides_and_a_dead_letter_comes_back_once() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.jobs share.delivery.count.limit=2
        printf '0\n65\n1\n' | ottla produce jobs -H from=test
        ottla queue work jobs --exit -- sh -c 'c=$(cat); echo $c $OTTLA_QUEUE_DELIVERY; exit $c' 2> log
        tail -1 log
        ottla consume dlq.jobs -n 2 > /dev/null
        ottla queue redrive jobs-workers --dry-run
        ottla queue redrive jobs-workers -n 1
        ottla queue redrive jobs-workers
        ottla queue redrive jobs-workers
        ottla queue work jobs --exit -i jsonl -- grep -o '"headers":.*\]'
        ottla queue describe jobs-workers | head -2"#,
        r#"0 1
65 1
1 1
1 2
1 accepted, 1 released, 1 rejected, 0 not confirmed, 1 given up
dead letters to send back: 2
dead letters sent back: 1
dead letters sent back: 1
dead letters sent back: 0
"headers":[{"key":"from","value":"test"}]
"headers":[{"key":"from","value":"test"}]
share group jobs-workers, state Empty, coordinator 1, members 0, unfinished 0
dead letters in dlq.jobs: 0
"#,
    );
}

#[test]
fn a_large_record_is_input_and_need_not_be_read() {
    prints(
        r#"for _ in 1 2; do head -c 900000 /dev/zero | tr '\0' '$'; echo; done | ottla produce jobs
        ottla queue work jobs -n 1 -- wc -c | tr -d ' '
        ottla queue work jobs --exit -- true 2>&1"#,
        "900000\n1 accepted, 0 released, 0 rejected, 0 not confirmed\n",
    );
}

#[test]
fn a_command_outlasts_its_lock_but_not_its_time_limit() {
    prints(
        r#"setting share.record.lock.duration.ms=8000
        echo a | ottla produce jobs
        ottla queue work jobs -n 1 --time-limit 10ms -- sleep 600 2>&1
        ottla queue work jobs -j 2 --exit -- sh -c 'sleep 9; echo $OTTLA_QUEUE_DELIVERY' 2>&1"#,
        "jobs-0 offset 0, delivery 1: killed at the time limit; released
0 accepted, 1 released, 0 rejected, 0 not confirmed
2
1 accepted, 0 released, 0 rejected, 0 not confirmed
",
    );
}

#[test]
fn a_signal_waits_for_the_running_commands() {
    prints(
        r#"printf 'a\nb\nc\n' | ottla produce jobs
        mkfifo began0 began1 go0 go1 log
        job='echo > began$OTTLA_QUEUE_OFFSET; read _ < go$OTTLA_QUEUE_OFFSET'
        ottla queue work jobs -j 2 -- sh -c "$job" 2> log &
        exec 3< log
        read _ < began0; read _ < began1
        ottla queue describe jobs-workers | grep ^jobs | tr -s " "
        kill $!
        read line <&3; echo "$line"
        echo > go0; echo > go1
        cat <&3; wait $!
        ottla queue work jobs --exit -- sh -c 'echo $(cat) $OTTLA_QUEUE_DELIVERY'"#,
        "jobs 0 0 3 2 0 0 1
waiting for the running commands; a second signal kills them
2 accepted, 0 released, 0 rejected, 0 not confirmed
c 1
",
    );
}

#[test]
fn a_command_that_cannot_run_costs_no_delivery() {
    prints(
        r#"printf 'a\nb\n' | ottla produce jobs
        ottla queue work jobs --backoff 0 -- ./missing || echo $?
        ottla queue work jobs -- sh -c ./missing || echo $?
        ottla queue work missing -- true || echo $?
        ottla queue redrive jobs-workers || echo $?
        ottla queue work jobs --exit -- sh -c 'echo $(cat) $OTTLA_QUEUE_DELIVERY'"#,
        "1\n1\n5\ndead letters sent back: 0\na 1\nb 1\n",
    );
}

#[test]
fn a_redrive_sends_no_record_that_has_taken_the_offset_of_a_dead_letter() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=false
        echo old | ottla produce jobs
        ottla queue work jobs -g jobs-workers --exit -- sh -c 'exit 65' 2> /dev/null
        ottla consume dlq.jobs --from beginning -n 1 > /dev/null
        ottla topic delete jobs > /dev/null
        echo new | ottla produce jobs
        ottla queue redrive jobs-workers 2> /dev/null || echo $?
        ottla consume jobs --from beginning --exit"#,
        "dead letters sent back: 0\n1\nnew\n",
    );
}

#[test]
fn a_redrive_tells_topics_of_one_name_apart_and_keeps_its_place_when_it_fails() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true
        reject() { ottla produce $1; ottla queue work $1 -g jobs-workers --exit -- sh -c 'exit 65' 2> /dev/null; }
        echo old | reject jobs
        ottla consume dlq.jobs --from beginning -n 1 > /dev/null
        ottla topic delete jobs > /dev/null
        ottla topic create jobs other > /dev/null
        echo new | reject jobs
        echo last | reject other
        ottla consume dlq.jobs --from beginning -n 3 > /dev/null
        ottla topic delete other > /dev/null
        for _ in 1 2; do ottla queue redrive jobs-workers 2> /dev/null || echo $?; done
        ottla consume jobs --from beginning --exit"#,
        "dead letters sent back: 2\n5\ndead letters sent back: 0\n5\nnew\nold\nnew\n",
    );
}

#[test]
fn a_redrive_changes_no_key_of_a_compacted_topic() {
    prints(
        r#"ottla topic create state -c cleanup.policy=compact > /dev/null
        printf 'ann:old\nbob:old\ncid:old\n' | ottla produce state -K :
        ottla queue work state --exit --dead-letters -- sh -c 'exit 65' 2> /dev/null
        ottla consume dlq.state --from beginning -n 3 > /dev/null
        printf '{"key":"ann","value":"new"}\n{"key":"bob","value":null}\n' | ottla produce state -i jsonl
        ottla queue redrive state-workers 2>&1
        ottla consume state --from 5 --exit -o jsonl | grep -o '"key":"[a-z]*"'"#,
        r#"dead letters sent back: 1
note: 2 dead letters are not sent, because their keys have newer values, are erased or have expired
"key":"cid"
"#,
    );
}

#[test]
fn a_redrive_compresses_a_record_that_does_not_fit_otherwise() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.jobs
        ottla config set max.message.bytes=10000 --topic jobs > /dev/null
        head -c 50000 /dev/zero | tr '\0' a | ottla produce jobs -z gzip
        ottla queue work jobs --exit -- sh -c 'exit 65' 2> /dev/null
        ottla consume dlq.jobs --from beginning -n 1 > /dev/null
        ottla queue redrive jobs-workers
        ottla queue work jobs -n 1 -- wc -c | tr -d ' '"#,
        "dead letters sent back: 1\n50000\n",
    );
}

#[test]
fn a_group_that_began_at_the_end_gets_the_jobs_of_an_added_partition() {
    prints(
        r#"echo old | ottla produce jobs
        ottla queue work jobs --from end --exit -- cat 2> /dev/null
        ottla topic alter jobs --partitions 2 > /dev/null
        echo new | ottla produce jobs -p 1
        ottla queue work jobs --from end --exit -- cat 2> /dev/null"#,
        "new",
    );
}

#[test]
fn a_job_that_is_given_up_is_reported_and_a_reset_runs_it_again() {
    prints(
        r#"setting share.delivery.count.limit=2
        echo a | ottla produce jobs
        ottla queue work jobs --exit --no-dead-letters -- false 2>&1 || echo $?
        ottla group describe jobs-workers | grep 'given up\|backoff' | tr -s ' '
        ottla queue reset jobs-workers --to beginning -o jsonl | grep -o '"after":0'
        ottla topic delete dlq.jobs > /dev/null
        ottla queue work jobs --dead-letters=lost -- true 2> /dev/null || echo $?
        ottla queue work jobs --exit --backoff 0 --dead-letters -- false 2>&1 | grep kept
        ottla consume dlq.jobs --from beginning -n 1"#,
        "jobs-0 offset 0, delivery 1: exit status: 1; released
jobs-0 offset 0, delivery 2: exit status: 1; given up after its last delivery, and dropped: --dead-letters would keep it
0 accepted, 1 released, 0 rejected, 0 not confirmed, 1 given up
error: 1 records were given up
1
records given up: 1; the group keeps no dead letters
ottla.share.retry.backoff.ms 1000
\"after\":0
1
jobs-0 offset 0, delivery 2: exit status: 1; given up after its last delivery, and kept as a dead letter in dlq.jobs
a
",
    );
}

#[test]
fn the_time_limit_asks_first_and_then_kills() {
    prints(
        r#"printf 'a\nb\n' | ottla produce jobs
        ottla queue work jobs -n 1 --time-limit 8s -- sh -c 'trap "echo asked; exit" TERM; sleep 600 & wait' 2> /dev/null
        ottla queue work jobs -n 1 --time-limit 1s --kill-after 10ms -- sh -c 'trap "" TERM; sleep 600' 2>&1 | tail -1"#,
        "asked\n0 accepted, 1 released, 0 rejected, 0 not confirmed\n",
    );
}

#[test]
fn a_command_and_its_children_end_with_a_killed_worker() {
    // The pipe ends only when the command and its child are gone.
    prints(
        r#"echo a | ottla produce jobs
        mkfifo out
        ottla queue work jobs -- sh -c 'sleep 600 & sleep 0.2; echo begun; wait' > out &
        exec 3< out
        read line <&3; kill -9 $!
        cat <&3; echo "$line""#,
        "begun\n",
    );
}

#[test]
fn a_draining_worker_leaves_its_group_and_a_new_topic_of_the_same_name_is_read_whole() {
    prints(
        r#"mkfifo out go
        echo old | ottla produce jobs
        ottla queue work jobs -- sh -c 'v=$(cat); echo $v; [ $v = old ] || read _ < go' > out 2> /dev/null &
        exec 3< out
        read line <&3; echo $line
        ottla topic delete jobs > /dev/null; ottla topic create jobs > /dev/null
        echo new | ottla produce jobs
        read line <&3; echo $line
        kill $!
        until ottla queue list | grep -q Empty; do sleep 0.1; done
        echo > go; wait $!
        ottla queue list -o jsonl | grep -o '"unfinished":[0-9]*'"#,
        "old\nnew\n\"unfinished\":0\n",
    );
}

#[test]
fn a_run_to_the_end_fails_if_its_topic_is_deleted() {
    prints(
        r#"for again in true "ottla topic create jobs"; do
            printf 'a\nb\n' | ottla produce jobs
            job="ottla topic delete jobs; $again; true"
            ottla queue work jobs --exit -- sh -c "$job" 2>&1 > /dev/null | grep '^error: topic jobs was'
            ottla topic create jobs > /dev/null 2>&1 || true
        done"#,
        &"error: topic jobs was deleted, with all jobs that were not finished\n".repeat(2),
    );
}

#[test]
fn a_mirrored_letter_without_a_copy_brings_back_no_other_record() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.jobs
        echo a | ottla produce jobs
        ottla queue work jobs --exit -- sh -c 'exit 65' 2> /dev/null
        ottla consume dlq.jobs --from beginning -n 1 > /dev/null
        ottla mirror --from $B --to $B dlq.jobs --prefix dlq. --exit > /dev/null 2>&1
        setting errors.deadletterqueue.topic.name=dlq.dlq.jobs
        ottla queue redrive jobs-workers 2>&1 || echo $?
        ottla consume jobs --from beginning --exit"#,
        "dead letters sent back: 0
error: 1 dead letters have no copy of their record, and come from another cluster; redrive them there
1
a
",
    );
}

#[test]
fn the_flag_for_dead_letters_creates_a_topic_that_is_missing_and_needs_the_feature() {
    prints(
        r#"setting errors.deadletterqueue.topic.name=dlq.left
        echo a | ottla produce jobs
        ottla queue work jobs --exit --dead-letters -- sh -c 'exit 65' 2> /dev/null
        ottla consume dlq.left --from beginning -n 1
        ottla scripts link . > /dev/null
        ./kafka-features.sh --bootstrap-server $B downgrade --feature share.version=1 > /dev/null
        ottla queue work jobs --exit --dead-letters -- true 2>&1 || echo $?
        echo b | ottla produce jobs
        ottla queue work jobs --exit -- sh -c 'exit 65' 2>&1 | grep -o 'and dropped'"#,
        "a
error: this cluster keeps no dead letters until you run `kafka-features upgrade --feature share.version=2`; a worker with --no-dead-letters drops the records that group jobs-workers gives up
1
and dropped
",
    );
}

#[test]
fn a_reset_includes_a_partition_that_was_added_without_a_worker() {
    let script = r#"
        ottla queue work jobs --exit -- cat 2>/dev/null
        ottla topic alter jobs -p 2 >/dev/null
        echo skipped | ottla produce jobs -p 1
        ottla queue reset jobs-workers --to end -o jsonl | grep -c '"after":1'
    "#;
    prints(script, "1\n");
}

#[test]
fn a_new_queue_runs_no_aborted_job_and_group_seek_names_its_reset() {
    let script = r#"
        printf '{"value":"aborted"}\nbad' | ottla produce jobs -i jsonl --transactional-id x 2>/dev/null || true
        echo kept | ottla produce jobs
        ottla queue work jobs --exit -- cat 2>/dev/null; echo
        ottla config get share.isolation.level --group jobs-workers | grep -c read_committed
        (ottla group seek jobs-workers --to 0 2>&1 || true) | grep -o 'ottla queue reset'
    "#;
    prints(script, "kept\n1\nottla queue reset\n");
}
