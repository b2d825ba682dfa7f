//! A list of broker ids. Each partition has six of them, mostly short or empty, so up to three ids need no
//! allocation.

use std::fmt;
use std::ops::Deref;

/// The number of ids that are stored inline, without an allocation.
const FEW: usize = 3;

/// A list of broker ids that needs no allocation for up to three.
#[derive(Clone)]
pub struct BrokerIds(FewOrMany);

/// Boxed, so that a long list needs only a pointer in [`FewOrMany`].
#[derive(Clone)]
struct Many {
    ids: Vec<i32>,
}

#[derive(Clone)]
enum FewOrMany {
    Few { count: u8, ids: [i32; FEW] },
    Many(Box<Many>),
}

impl BrokerIds {
    pub const fn new() -> BrokerIds {
        BrokerIds(FewOrMany::Few { count: 0, ids: [0; FEW] })
    }
}

impl Default for BrokerIds {
    fn default() -> BrokerIds {
        BrokerIds::new()
    }
}

impl Deref for BrokerIds {
    type Target = [i32];

    #[inline]
    fn deref(&self) -> &[i32] {
        match &self.0 {
            FewOrMany::Few { count, ids } => &ids[..usize::from(*count)],
            FewOrMany::Many(many) => &many.ids,
        }
    }
}

impl From<&[i32]> for BrokerIds {
    fn from(list: &[i32]) -> BrokerIds {
        if list.len() > FEW {
            return BrokerIds(FewOrMany::Many(Box::new(Many { ids: list.to_vec() })));
        }
        let mut ids = [0; FEW];
        ids[..list.len()].copy_from_slice(list);
        BrokerIds(FewOrMany::Few { count: u8::try_from(list.len()).expect("at most three"), ids })
    }
}

impl From<Vec<i32>> for BrokerIds {
    fn from(list: Vec<i32>) -> BrokerIds {
        BrokerIds::from(list.as_slice())
    }
}

impl PartialEq for BrokerIds {
    fn eq(&self, other: &BrokerIds) -> bool {
        **self == **other
    }
}

impl Eq for BrokerIds {}

impl PartialEq<[i32]> for BrokerIds {
    fn eq(&self, other: &[i32]) -> bool {
        **self == *other
    }
}

impl<const N: usize> PartialEq<[i32; N]> for BrokerIds {
    fn eq(&self, other: &[i32; N]) -> bool {
        **self == other[..]
    }
}

impl PartialEq<Vec<i32>> for BrokerIds {
    fn eq(&self, other: &Vec<i32>) -> bool {
        **self == other[..]
    }
}

impl PartialEq<BrokerIds> for Vec<i32> {
    fn eq(&self, other: &BrokerIds) -> bool {
        self[..] == **other
    }
}

impl<'a> IntoIterator for &'a BrokerIds {
    type Item = &'a i32;
    type IntoIter = std::slice::Iter<'a, i32>;

    fn into_iter(self) -> std::slice::Iter<'a, i32> {
        self.iter()
    }
}

impl fmt::Debug for BrokerIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::BrokerIds;

    #[test]
    fn a_list_keeps_its_ids() {
        for count in 0..6 {
            let list: Vec<i32> = (0..count).collect();
            assert_eq!(BrokerIds::from(list.clone()), list);
            assert_eq!(format!("{:?}", BrokerIds::from(list.clone())), format!("{list:?}"));
        }
        assert_ne!(BrokerIds::from(vec![1, 2]), BrokerIds::from(vec![1, 2, 3]));
        assert_eq!(BrokerIds::new(), BrokerIds::default());
    }

    #[test]
    fn a_list_takes_two_words() {
        assert_eq!(size_of::<BrokerIds>(), 16);
    }
}
