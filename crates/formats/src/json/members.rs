//! Visits the elements of a list and the fields of an object without collecting them, so that a limit on
//! their number also limits the memory.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::{Key, Node, Shape};

/// The first items of a list or an object, and how many it has in all.
pub struct Prefix<T> {
    pub items: Vec<T>,
    pub(crate) total: usize,
}

impl<T> Prefix<T> {
    fn add(&mut self, item: T, max: usize) {
        if self.total < max {
            self.items.push(item);
        }
        self.total += 1;
    }
}

impl<'a> Node<'a> {
    /// At most `max` elements, if it is a list.
    pub fn first_elements(self, max: usize) -> Option<Prefix<Self>> {
        let mut prefix = Prefix { items: Vec::new(), total: 0 };
        self.visit(Shape::List, &mut |_, element| prefix.add(element, max))?;
        Some(prefix)
    }

    /// At most `max` fields, if it is an object.
    pub(super) fn first_entries(self, max: usize) -> Option<Prefix<(Cow<'a, str>, Self)>> {
        let mut prefix = Prefix { items: Vec::new(), total: 0 };
        self.visit(Shape::Object, &mut |key, value| prefix.add((key, value), max))?;
        Some(prefix)
    }

    /// The value of a field, if it is an object that has it.
    pub fn field(self, name: &str) -> Option<Self> {
        let mut found = None;
        self.visit(Shape::Object, &mut |key, value| found = found.or((key == name).then_some(value)))?;
        found
    }

    /// Like [`Self::field`] for each name, but parses the object once.
    #[must_use]
    pub fn fields_named<const N: usize>(self, names: [&str; N]) -> [Option<Self>; N] {
        let mut found = [None; N];
        let visited = self.visit(Shape::Object, &mut |key, value| {
            if let Some(position) = names.iter().position(|name| key == *name) {
                found[position].get_or_insert(value);
            }
        });
        if visited.is_some() { found } else { [None; N] }
    }

    /// Calls `each` for every member if the value has this shape. Elements have an empty key.
    fn visit(self, shape: Shape, each: &mut dyn FnMut(Cow<'a, str>, Self)) -> Option<()> {
        (self.shape() == shape)
            .then(|| serde_json::Deserializer::from_str(self.text()).deserialize_any(Members(each)).ok())?
    }
}

struct Members<'f, 'a>(&'f mut dyn FnMut(Cow<'a, str>, Node<'a>));

impl<'a> Visitor<'a> for Members<'_, 'a> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list or an object")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(element) = list.next_element::<&'a RawValue>()? {
            (self.0)(Cow::Borrowed(""), Node(element.get()));
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((Key(key), value)) = map.next_entry::<Key<'a>, &'a RawValue>()? {
            (self.0)(key, Node(value.get()));
        }
        Ok(())
    }
}
