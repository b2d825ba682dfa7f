//! Ottla's validator gives the verdicts of the crate `jsonschema`, for generated schemas and values.

use ottla_schema::{ParsedSchema, SchemaFormat};
use serde_json::{Value, json};

struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    fn pick<'a>(&mut self, words: &'a str) -> &'a str {
        let words: Vec<_> = words.split_whitespace().collect();
        words[self.below(words.len())]
    }

    fn value(&mut self, depth: usize) -> Value {
        let count = self.below(4);
        match self.below(if depth == 0 { 1 } else { 3 }) {
            0 => self
                .pick(r#"null true 0 1 1.0 2 -3 0.3 4.5 "" "a" "äb" "abc""#)
                .parse()
                .expect("JSON"),
            1 => (0..count).map(|_| self.value(depth - 1)).collect(),
            _ => (0..count).map(|_| (self.pick("a b ab"), self.value(depth - 1))).collect(),
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        if depth < 3 && self.below(8) == 0 {
            return (self.below(3) > 0).into();
        }
        (0..=self.below(3)).map(|_| self.keyword(depth)).collect()
    }

    fn keyword(&mut self, depth: usize) -> (&'static str, Value) {
        const COUNTS: &str = "minLength maxLength minItems maxItems minProperties maxProperties minContains maxContains";
        const SINGLE: &str = "not if then else items contains additionalProperties propertyNames \
            unevaluatedProperties unevaluatedItems";
        match self.below(if depth == 0 { 8 } else { 18 }) {
            0 => ("type", self.pick("null boolean string array object number integer").into()),
            1 => ("enum", json!([self.value(1), self.value(0)])),
            2 => (
                self.pick("minimum maximum exclusiveMinimum exclusiveMaximum"),
                self.below(3).into(),
            ),
            3 => (self.pick(COUNTS), self.below(3).into()),
            4 => ("multipleOf", self.pick("2 0.1 1.5").parse().expect("JSON")),
            5 => ("pattern", self.pick("^a b$ ^.{2}$").into()),
            6 => ("required", json!([self.pick("a b")])),
            7 => [("uniqueItems", json!(true)), ("dependentRequired", json!({"a": ["b"]}))]
                [self.below(2)]
            .clone(),
            8..12 => (self.pick(SINGLE), self.schema(depth - 1)),
            12..15 => (
                self.pick("allOf anyOf oneOf prefixItems"),
                json!([self.schema(depth - 1), self.schema(depth - 1)]),
            ),
            _ => (
                self.pick("properties patternProperties dependentSchemas"),
                json!({self.pick("a b"): self.schema(depth - 1)}),
            ),
        }
    }
}

#[test]
fn the_validator_agrees_with_the_library() {
    let mut dice = Dice(7);
    let mut valid = 0;
    for _ in 0..2000 {
        let mut document = dice.schema(3);
        document["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        let library = jsonschema::validator_for(&document).unwrap();
        let own = ParsedSchema::parse(SchemaFormat::Json, &document.to_string(), &[]).unwrap();
        for _ in 0..20 {
            let value = dice.value(2);
            let verdict = own.validate(&[], value.to_string().as_bytes());
            assert_eq!(
                verdict.is_ok(),
                library.is_valid(&value),
                "{document} on {value}: {verdict:?}"
            );
            valid += usize::from(verdict.is_ok());
        }
    }
    assert!((10_000..35_000).contains(&valid), "{valid} of 40,000 values are valid");
}

#[test]
fn an_invalid_pattern_is_a_flaw_that_lets_no_value_pass() {
    let text = r#"{"not":{"pattern":"("}}"#;
    let schema = ParsedSchema::parse(SchemaFormat::Json, text, &[]).unwrap();
    assert!(schema.flaws()[0].to_string().starts_with("invalid pattern (: "));
    assert!(schema.validate(&[], br#""a""#).unwrap_err().to_string().contains("invalid pattern"));
}

#[test]
fn a_refusal_of_the_text_names_its_cause_and_place() {
    for (text, cause) in [
        ("{\"a\":1,\n}", "trailing comma at line 2 column 1"),
        ("// a\n{}", "line 1 column 1; JSON has no comments"),
    ] {
        let error = ParsedSchema::parse(SchemaFormat::Json, text, &[]).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
