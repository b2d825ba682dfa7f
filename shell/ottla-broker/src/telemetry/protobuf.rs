//! Reads the fields of a message of Protocol Buffers. It allocates nothing, so no payload can grow in memory.

#[derive(Clone, Copy)]
pub(super) enum ProtobufValue<'a> {
    Varint(u64),
    Fixed64(u64),
    /// A string or a message.
    Nested(&'a [u8]),
    Fixed32,
}

/// Calls `visit` for each field, with the field's number. Returns `None` if the message is malformed, or if `visit` returns `None`.
pub(super) fn fields<'a>(
    mut rest: &'a [u8],
    mut visit: impl FnMut(u64, ProtobufValue<'a>) -> Option<()>,
) -> Option<()> {
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        let value = match tag & 7 {
            0 => ProtobufValue::Varint(varint(&mut rest)?),
            1 => ProtobufValue::Fixed64(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                ProtobufValue::Nested(rest.split_off(..length)?)
            }
            5 => rest.split_off(..4).map(|_| ProtobufValue::Fixed32)?,
            _ => return None,
        };
        visit(tag >> 3, value)?;
    }
    Some(())
}

/// Visits the strings or messages at a path of field numbers.
pub(super) fn each<'a>(
    message: &'a [u8],
    path: &[u64],
    visit: &mut dyn FnMut(&'a [u8]) -> Option<()>,
) -> Option<()> {
    let Some((first, rest)) = path.split_first() else { return visit(message) };
    fields(message, |number, value| match value {
        ProtobufValue::Nested(inner) if number == *first => each(inner, rest, visit),
        _ => Some(()),
    })
}

/// The string in a field; empty if there is none.
pub(super) fn text(message: &[u8], number: u64) -> Option<&str> {
    let mut found = "";
    each(message, &[number], &mut |bytes| str::from_utf8(bytes).ok().map(|text| found = text))?;
    Some(found)
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
