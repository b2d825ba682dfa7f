//! `ottla schema`, and `produce` and `consume` with schemas.

use std::io::{BufRead, BufReader, PipeReader};
use std::process::Command;

use crate::node::{Ended, Folder, Node, finish, ottla};

const FIRST: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},
    {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}}]}"#;
const ORDER: &str = r#"{"id":9223372036854775807,"price":"123456789012345678.90"}"#;

fn with_field(field: &str) -> String {
    FIRST.replace("}}]}", &format!("}}}},{field}]}}"))
}

/// A folder with schema files, and optionally a node that the active profile points to.
struct SchemaFixture {
    folder: Folder,
    node: Option<(Node, BufReader<PipeReader>)>,
}

impl SchemaFixture {
    fn offline() -> SchemaFixture {
        let folder = Folder::new();
        folder.file("first.avsc", FIRST);
        folder.file(
            "good.json",
            &with_field(r#"{"name":"note","type":["null","string"],"default":null}"#),
        );
        folder.file("bad.avsc", &with_field(r#"{"name":"note","type":"string"}"#));
        SchemaFixture { folder, node: None }
    }

    fn with_node(self, scheme: &str, flags: &str) -> SchemaFixture {
        let mut fixture = self;
        let (log, writer) = std::io::pipe().unwrap();
        let listen = format!(
            "-sottla.http.listen={}127.0.0.1:0",
            if scheme == "https" { "https://" } else { "" }
        );
        let node = Node::start_with_log(
            fixture.command(&format!("server -ddata {flags}")).arg(listen),
            writer.into(),
        );
        let mut log = BufReader::new(log);
        let line = (&mut log)
            .lines()
            .map(Result::unwrap)
            .find(|line| line.contains(&format!("{scheme}://127")))
            .unwrap();
        let url = line
            .split_whitespace()
            .find(|word| word.starts_with(&format!("{scheme}://127")))
            .unwrap();
        fixture.out(&format!("profile set here -b {} --registry {url}", node.address));
        fixture.out("profile use here");
        fixture.node = Some((node, log));
        fixture
    }

    fn new() -> SchemaFixture {
        SchemaFixture::offline().with_node("http", "-l127.0.0.1:0")
    }

    fn command(&self, words: &str) -> Command {
        let mut command = ottla(&self.folder);
        command.env("HOME", self.folder.path()).args(words.split_whitespace());
        command
    }

    fn run(&self, words: &str) -> Ended {
        finish(&mut self.command(words))
    }

    fn out(&self, words: &str) -> String {
        let ended = self.run(words);
        assert_eq!(ended.code, Some(0), "{words}: {ended:?}");
        ended.out
    }

    fn expect(&self, words: &str, code: i32, text: &str) {
        let ended = self.run(words);
        assert!(
            ended.code == Some(code) && (ended.out.contains(text) || ended.err.contains(text)),
            "{words}: {ended:?}"
        );
    }

    /// Runs `produce` with this input. Returns its exit code and its errors.
    fn produce(&self, words: &str, input: &str) -> (Option<i32>, String) {
        let input = std::fs::File::open(self.folder.file("input", input)).unwrap();
        let ended = self.command(&format!("produce {words}")).stdin(input).output().unwrap();
        (ended.status.code(), String::from_utf8(ended.stderr).unwrap())
    }
}

const SENT: (Option<i32>, String) = (Some(0), String::new());

#[test]
fn files_are_checked_and_compared_without_a_registry() {
    let fixture = SchemaFixture::offline();
    fixture.folder.file(
        "broken.proto",
        "syntax = \"proto3\"; // An old editor ends lines so.\rmessage M { Nope a = 1; }",
    );
    fixture.folder.file("unclear.json", r#"{"type":"string"}"#);
    fixture.folder.file("list.avsc", r#"{"type":"array","items":"Order"}"#);
    for (words, code, text) in [
        ("schema check first.avsc", 0, "first.avsc is valid\n"),
        ("schema check good.json --against first.avsc --level full", 0, "is compatible"),
        ("schema check bad.avsc --against first.avsc", 1, "at note, the writer lacks the field"),
        ("schema check bad.avsc --against first.avsc --level FORWARD -o jsonl", 0, r#""ok":true"#),
        ("schema check broken.proto", 1, "line 2"),
        ("schema check list.avsc", 1, "add a reference"),
        ("schema check list.avsc --import Order=first.avsc", 0, "is valid"),
        ("schema check unclear.json", 2, "add --type"),
        ("schema check missing.avsc", 2, "cannot read missing.avsc"),
        ("schema diff --files first.avsc bad.avsc", 0, "+      \"name\": \"note\",\n"),
        ("schema diff --files first.avsc bad.avsc", 0, "\nFORWARD: compatible\n"),
        (
            "profile set p -b 127.0.0.1:1 --registry http://ann:secret@127.0.0.1:1",
            2,
            "basic.auth.user.info",
        ),
    ] {
        fixture.expect(words, code, text);
    }
}

#[test]
fn a_subject_comes_grows_and_goes() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("list.avsc", r#"{"type":"array","items":"Order"}"#);
    for (words, code, text) in [
        ("schema check a/b first.avsc", 0, "has no version yet"),
        ("schema add a/b first.avsc", 0, "a/b has this schema as version 1, with id 1\n"),
        ("schema add a/b first.avsc", 0, "version 1, with id 1\n"),
        ("schema check a/b bad.avsc", 1, "READER_FIELD_MISSING_DEFAULT_VALUE"),
        ("schema add a/b bad.avsc", 1, "Give the field a \"default\""),
        ("schema diff a/b", 5, "only one version"),
        ("schema diff a/b bad.avsc", 0, "--- a/b version 1\n+++ bad.avsc\n"),
        ("schema add a/b good.json -o jsonl", 0, r#""version":2"#),
        ("schema diff a/b", 0, "BACKWARD: compatible\nFORWARD: compatible\n"),
        ("schema list a/b", 0, "VERSION  ID  TYPE\n1        1   AVRO\n2        2   AVRO\n"),
        ("schema show a/b --version 1", 0, "  \"name\": \"Order\",\n"),
        ("schema show --id 2", 0, "\"note\""),
        ("schema show --id 9", 5, ""),
        ("schema level a/b", 0, "BACKWARD\n"),
        ("schema level a/b none", 0, "NONE\n"),
        ("schema check a/b bad.avsc", 0, "is compatible"),
        ("schema add list list.avsc -r Order=a/b@1", 0, "id 3"),
        ("schema list", 0, "SUBJECT\na/b\nlist\n"),
        ("schema delete a/b --version 1", 1, ""),
        ("schema delete list", 0, "list deleted\n"),
        ("schema show list", 5, ""),
        ("schema list --deleted", 0, "list\n"),
        ("schema delete list --permanent", 0, "permanently"),
        ("schema delete a/b --permanent -o jsonl", 0, r#""versions":[1,2]"#),
        ("schema delete a/b --permanent", 5, ""),
    ] {
        fixture.expect(words, code, text);
    }
    assert_eq!(fixture.out("schema list --deleted"), "SUBJECT\n");
}

#[test]
fn json_goes_in_and_comes_out_in_three_formats() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("part.proto", "syntax = \"proto3\"; message Part { bytes raw = 1; }");
    fixture.folder.file("m.proto", "syntax = \"proto3\"; import \"part.proto\"; message A {} message B { uint64 big_id = 1; Part part = 2; }");
    fixture.folder.file("j.json", r#"{"type":"object","required":["n"]}"#);
    fixture.out("schema add part part.proto");
    for (topic, file, flags, json) in [
        ("a", "first.avsc", "", ORDER),
        (
            "p",
            "m.proto -r part.proto=part",
            "--message B",
            r#"{"big_id":"18446744073709551615","part":{"raw":"AP8="}}"#,
        ),
        ("j", "j.json", "", r#"{"n":1.10000000000000000001,"a":1}"#),
    ] {
        fixture.out(&format!("schema add {topic}-value {file}"));
        let (code, error) = fixture
            .produce(&format!("{topic} --schema {flags}"), &format!("{json}\n\n{{\"x\":1}}\n"));
        assert!(
            code == Some(2) && error.contains("line 3: the value does not fit schema"),
            "{error}"
        );
        assert_eq!(fixture.out(&format!("consume {topic} --exit --decode")), format!("{json}\n"));
    }
    assert!(
        fixture.out("consume a --exit -o jsonl").contains(r#""value_base64":"AAAAAA"#),
        "a script gets the bytes"
    );
    assert!(fixture.out("consume p --exit --decode --json-style standard").contains("bigId"));
    let on_terminal = |flags: &str| {
        let line = format!("{} consume j --exit {flags}", env!("CARGO_BIN_EXE_ottla"));
        finish(
            Command::new("script")
                .args(["-qec", &line, "/dev/null"])
                .env_clear()
                .env("HOME", fixture.folder.path()),
        )
        .out
    };
    assert!(on_terminal("").starts_with("{\"n\"") && on_terminal("--raw").starts_with('\0'));
    // The node's Kafka port serves as a registry that fails.
    let broken = format!("--registry {}", fixture.node.as_ref().unwrap().0.address);
    assert!(on_terminal(&broken).contains("records stay as they are"));
    fixture.expect(
        &format!("consume j --exit --decode -g g {broken}"),
        1,
        "not as a schema registry",
    );
    assert_eq!(
        fixture.out("consume j --exit --decode -g g").lines().count(),
        1,
        "the failure committed nothing"
    );
}

#[test]
fn keys_tombstones_and_foreign_records_survive_a_copy() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("key.avsc", "\"string\"");
    fixture.out("schema add t-key key.avsc");
    fixture.out("schema add t-value first.avsc");
    assert_eq!(
        fixture.produce("t -K = -Z --schema --key-schema", &format!("\"k\"={ORDER}\n\"k\"=\n")),
        SENT
    );
    let lines = fixture.out("consume t --exit --decode -o jsonl");
    assert!(lines.contains(&format!(r#""value":{ORDER},"value_schema":2"#)), "{lines}");
    assert!(fixture.produce("u -i jsonl", &lines).1.contains("marks a decoded record"));
    assert_eq!(fixture.produce("u -i jsonl --schema=t-value@1 --key-schema=t-key", &lines), SENT);
    assert_eq!(
        fixture.out("consume u --exit --decode -f %k=%v/%S\\n"),
        format!("\"k\"={ORDER}/25\n\"k\"=/-1\n")
    );

    // The first record has an unknown schema id. The second has a known id, followed by bytes that do not decode.
    let foreign = "\0\0\0\0\u{7}a\n\0\0\0\0\u{1}zz\nplain\n";
    assert_eq!(fixture.produce("f", foreign), SENT);
    let ended = fixture.run("consume f --exit --decode");
    assert_eq!((ended.code, &*ended.out, ended.err.lines().count()), (Some(1), foreign, 3));
}

#[test]
fn a_guid_in_a_header_names_the_schema() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("key.avsc", "\"string\"");
    fixture.out("schema add s key.avsc");
    // The header names the schema by its guid: the byte 1, followed by the MD5 of the schema's text.
    let record = r#"{"value":"\u0002a","headers":[{"key":"__value_schema_id","value_base64":"AQldcc8SVWudXjMK1XWz310="}]}"#;
    assert_eq!(fixture.produce("t -i jsonl", record), SENT);
    assert_eq!(fixture.out("consume t --exit --decode"), "\"a\"\n");
}

#[test]
fn tls_and_the_login_come_from_the_clients_file() {
    let fixture = SchemaFixture::offline();
    fixture.out("cert dev .");
    let module =
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required";
    let server = format!(
        "listeners=INTERNAL://127.0.0.1:0,CLIENTS://127.0.0.1:0\nlistener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENTS:SASL_SSL\n\
         inter.broker.listener.name=INTERNAL\nsasl.enabled.mechanisms=PLAIN\nlistener.name.clients.plain.{module} user_ann=secret;\n\
         ssl.keystore.type=PEM\nssl.keystore.location=server.pem\n"
    );
    fixture.folder.file("server.properties", &server);
    let fixture = fixture.with_node("https", "-c server.properties");
    let trust = "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n";
    let kafka = format!(
        "{trust}security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{module} username=ann password=secret;"
    );
    for (settings, code, text) in [
        (kafka, 0, "version 1"),
        (
            trust.replace("ssl.", "schema.registry.ssl.") + "basic.auth.user.info=ann:secret",
            0,
            "version 1",
        ),
        (format!("{trust}basic.auth.user.info=ann:wrong"), 4, "wants a login"),
        (trust.to_owned(), 4, "wants a login"),
        ("basic.auth.user.info=ann:secret".to_owned(), 3, "certificate"),
    ] {
        fixture.folder.file("client.properties", &settings);
        fixture.expect("schema add s first.avsc --command-config client.properties", code, text);
    }
    // A registry URL that differs from the current profile's gets the profile's credentials only if the user asks for that.
    let login = format!("{trust}basic.auth.user.info=ann:secret");
    fixture.folder.file("client.properties", &login);
    let profiles = fixture.out("profile list");
    let url = profiles.split_whitespace().find(|word| word.starts_with("https://")).unwrap();
    fixture.out(&format!(
        "profile set other -b localhost:1 --registry {url} --command-config client.properties"
    ));
    fixture.out("profile use other");
    fixture.out(&format!("schema list --registry {url}"));
    fixture.expect(&format!("schema list --registry {url}/"), 3, "certificate");
    fixture.out(&format!("schema list --profile other --registry {url}/"));
}

#[test]
fn values_may_be_indented_and_an_array_is_one_value() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("list.avsc", r#"{"type":"array","items":"string"}"#);
    fixture.out("schema add t-value first.avsc");
    fixture.out("schema add l-value list.avsc");
    let order = |id| format!("{{\n  \"id\": {id},\n  \"price\": 1\n}}");
    let input = format!("{}\n  \n{}\n[{}]", order(1), order(2), order(3));
    let (code, error) = fixture.produce("t --schema", &input);
    assert!(code == Some(2) && error.contains("lines 10 to 13"), "{error}");
    let sent: String = (1..=2).map(|id| format!("{{\"id\":{id},\"price\":\"1.00\"}}\n")).collect();
    assert_eq!(fixture.out("consume t --exit --decode"), sent);
    assert!(fixture.produce("t --schema", "{\n\"id\": 1,\n").1.contains("lines 1 to 2"));
    assert_eq!(fixture.produce("l --schema", "[\n\"]\\\"\",\n\"b\"\n]"), SENT);
    assert_eq!(fixture.out("consume l --exit --decode"), "[\"]\\\"\",\"b\"]\n");
}

#[test]
fn a_topic_uses_the_schemas_of_its_context() {
    let fixture = SchemaFixture::new();
    fixture.folder.file("text.avsc", "\"string\"");
    fixture.folder.file("list.avsc", r#"{"type":"array","items":"Order"}"#);
    fixture.out("topic create t -c confluent.schema.validation.context.name=.staging");
    fixture.out("schema add order text.avsc");
    fixture.out("schema add t-value first.avsc");
    fixture.out("schema add :.staging:order first.avsc");
    fixture.expect("schema add :.staging:t-value list.avsc -r Order=:.staging:order", 0, "id 2");
    assert_eq!(fixture.produce("t --schema", &format!("[{ORDER}]")), SENT);
    assert_eq!(fixture.out("consume t --exit --decode"), format!("[{ORDER}]\n"));
}

#[test]
fn no_change_reaches_the_registry_of_another_cluster() {
    let first = SchemaFixture::new();
    let second = SchemaFixture::new();
    let profiles = first.out("profile list");
    let url = profiles.split_whitespace().find(|word| word.starts_with("http://")).unwrap();
    let add = |fixture: &SchemaFixture| {
        format!("schema add s first.avsc -b {}", fixture.node.as_ref().unwrap().0.address)
    };
    first.expect(&format!("{} --registry {url}", add(&second)), 1, "nothing was changed");
    // A node whose HTTP port was chosen by the operating system has no registry address in its settings.
    first.expect(&add(&second), 3, "name no registry");
    assert_eq!(first.out("schema list"), "SUBJECT\n");
    first.out(&format!("{} --registry {url}", add(&first)));
}

#[test]
fn a_table_gets_the_types_of_its_schema_and_a_filter_sees_its_decimals() {
    let fixture = SchemaFixture::new();
    fixture.out("schema add t-value first.avsc");
    let table = "id;price\n9223372036854775807;1.234,50\n2;-7\n";
    let (code, refusal) = fixture.produce("t -i csv --schema", table);
    assert!(
        code == Some(2) && refusal.contains("row 2: column \"price\": \"1.234,50\" depends on"),
        "{refusal}"
    );
    // The topic has a schema, so the table needs no flag for it.
    let told = "plan: delimiter \";\", header in row 1\nplan: columns id (integer), price (number)\n\
        plan: values with the schema t-value (AVRO, id 1)\nsent 2 records\n";
    assert_eq!(fixture.produce("t -i csv --decimal comma", table), (Some(0), told.to_owned()));
    assert_eq!(fixture.out("consume t --count --where value.id>value.price"), "2\n");
    assert_eq!(fixture.out("consume t --count --where value.price>100"), "1\n");
    let exported = fixture.out("consume t -e -o csv --columns value.id,value.price");
    assert!(
        exported.ends_with("\r\n9223372036854775807,\"1234.50\"\r\n2,\"-7.00\"\r\n"),
        "{exported}"
    );
}

#[test]
fn plain_json_for_a_topic_with_a_schema_is_no_accident() {
    let fixture = SchemaFixture::new();
    fixture.out("schema add t-value first.avsc");
    let (code, refusal) = fixture.produce("t -i json", r#"{"other":1}"#);
    assert!(code == Some(2) && refusal.contains("--no-schema sends plain JSON"), "{refusal}");
    assert_eq!(
        fixture.produce("t -i json --no-schema", "{}"),
        (Some(0), "sent 1 record\n".to_owned())
    );
    let (code, refusal) = fixture.produce("t", "{}");
    assert!(code == Some(2) && refusal.contains("--no-schema"), "{refusal}");
}

#[test]
fn an_exported_reference_names_the_same_schema_where_the_versions_have_other_numbers() {
    let source = SchemaFixture::new();
    let target = SchemaFixture::new();
    let version = |size| {
        format!("{{type: avro, schema: '{{\"type\":\"fixed\",\"name\":\"Id\",\"size\":{size}}}'}}")
    };
    let text = format!(
        "schemas:\n  id: {{compatibility: none, versions: [{}]}}\n  \
         user: {{type: avro, schema: '[\"null\",\"Id\"]', references: {{Id: id#2}}}}\n",
        [1, 2, 3].map(version).join(", ")
    );
    source.folder.file("all.yaml", &text);
    source.out("apply all.yaml");
    source.out("schema delete id --version 1");
    let exported = source.out("apply --export");
    assert!(exported.contains("id#1"), "{exported}");
    target.folder.file("exported.yaml", &exported);
    target.out("apply exported.yaml");
    assert_eq!(target.out("apply --export"), exported);
    let again = finish(&mut source.command("apply all.yaml"));
    assert!(again.code == Some(2) && again.err.contains("lacks an older one"), "{again:?}");
}
