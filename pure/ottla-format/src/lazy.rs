//! A value that takes only a pointer while it is empty. Most partitions of a node are idle and hold many empty values.

use std::ops::{Deref, DerefMut};

/// A type with a constant empty value.
pub trait Empty: Default + 'static {
    const EMPTY: &'static Self;
}

/// Reads of an empty value see [`Empty::EMPTY`]. The first change allocates a value.
#[derive(Debug, Default)]
pub struct Lazy<T>(Option<Box<T>>);

impl<T: Empty> Lazy<T> {
    pub const fn new() -> Lazy<T> {
        Lazy(None)
    }

    /// The allocated value. Use it for changes that have no effect on an empty value, to avoid an allocation.
    pub fn existing(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Makes the value empty and frees its memory.
    pub fn clear(&mut self) {
        self.0 = None;
    }

    /// Takes the value and leaves an empty one.
    pub fn take(&mut self) -> T {
        self.0.take().map_or_else(T::default, |value| *value)
    }
}

impl<T: Empty + PartialEq> From<T> for Lazy<T> {
    fn from(value: T) -> Lazy<T> {
        if value == *T::EMPTY { Lazy(None) } else { Lazy(Some(Box::new(value))) }
    }
}

impl<T: Empty> Deref for Lazy<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::EMPTY)
    }
}

impl<T: Empty> DerefMut for Lazy<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

impl<T: 'static> Empty for Vec<T> {
    const EMPTY: &'static Vec<T> = &Vec::new();
}

impl<T: 'static> Empty for std::collections::VecDeque<T> {
    const EMPTY: &'static std::collections::VecDeque<T> = &std::collections::VecDeque::new();
}

#[cfg(test)]
mod tests {
    use super::Lazy;

    #[test]
    fn only_a_change_allocates_a_value() {
        let mut list: Lazy<Vec<i32>> = Lazy::new();
        assert!(list.is_empty());
        assert!(list.existing().is_none());
        list.push(7);
        assert_eq!(list.existing().map(|list| list.len()), Some(1));
        assert_eq!(list.take(), [7]);
        assert!(list.existing().is_none());
        assert!(Lazy::from(Vec::<i32>::new()).existing().is_none());
        assert_eq!(*Lazy::from(vec![1]), [1]);
    }

    #[test]
    fn an_empty_value_takes_a_pointer() {
        assert_eq!(size_of::<Lazy<Vec<i32>>>(), size_of::<usize>());
    }
}
