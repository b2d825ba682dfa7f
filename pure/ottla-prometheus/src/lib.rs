//! Writes Prometheus' text format. The caller must pass valid names; the values of labels may be any text.

use std::io::Write as _;

use ottla_protocol::Str;

/// Writes the HELP and TYPE lines of a metric family. Without a `kind` it is untyped.
pub fn describe(out: &mut Vec<u8>, [first, rest]: [&str; 2], help: &str, kind: Option<&str>) {
    let _in_memory = writeln!(out, "# HELP {first}{rest} {help}");
    if let Some(kind) = kind {
        let _in_memory = writeln!(out, "# TYPE {first}{rest} {kind}");
    }
}

/// Writes the line of one series. Its name comes in two parts, so that no caller has to join them.
pub fn series<'t>(
    out: &mut Vec<u8>,
    name: [&str; 2],
    labels: impl IntoIterator<Item = (&'t str, &'t dyn PageText)>,
    value: &dyn PageText,
) {
    name.iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    let mut separator = b'{';
    for (label, text) in labels {
        out.push(std::mem::replace(&mut separator, b','));
        out.extend_from_slice(label.as_bytes());
        out.extend_from_slice(b"=\"");
        text.write_to(out);
        out.push(b'"');
    }
    if separator == b',' {
        out.push(b'}');
    }
    out.push(b' ');
    value.write_to(out);
    out.push(b'\n');
}

/// The value of a series or of a label.
pub trait PageText {
    fn write_to(&self, out: &mut Vec<u8>);
}

impl PageText for str {
    fn write_to(&self, out: &mut Vec<u8>) {
        let mut rest = self.as_bytes();
        while let Some(at) = rest.iter().position(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            out.extend_from_slice(&rest[..at]);
            out.extend_from_slice(&[b'\\', if rest[at] == b'\n' { b'n' } else { rest[at] }]);
            rest = &rest[at + 1..];
        }
        out.extend_from_slice(rest);
    }
}

impl<T: PageText + ?Sized> PageText for &T {
    fn write_to(&self, out: &mut Vec<u8>) {
        (**self).write_to(out);
    }
}

macro_rules! page_text {
    ($($type:ty),* => |$value:ident, $out:ident| $body:expr) => {$(
        impl PageText for $type {
            fn write_to(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $body;
            }
        }
    )*};
}

page_text!(Str, String => |text, out| text.as_str().write_to(out));
page_text!(i32, i64, u64, usize => |number, out| out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes()));
page_text!(f64 => |number, out| write!(out, "{number}").unwrap_or_default());
page_text!(bool => |yes, out| out.push(b'0' + u8::from(*yes)));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_may_have_any_text() {
        let mut out = Vec::new();
        describe(&mut out, ["a", "_total"], "Things.", Some("counter"));
        series(&mut out, ["a", "_total"], [("x", &"ä\\\"\n" as &dyn PageText), ("y", &-1)], &0.5);
        series(&mut out, ["b", ""], [], &true);
        let expected = "# HELP a_total Things.\n# TYPE a_total counter\na_total{x=\"ä\\\\\\\"\\n\",y=\"-1\"} 0.5\nb 1\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
