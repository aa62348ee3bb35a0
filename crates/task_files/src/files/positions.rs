//! Finds where the value at a JSON Pointer is written in a YAML, JSON or TOML text.
//!
//! Aliases are stored as links and never expanded, so the index is proportional to the text. Does not contain:
//! syntax errors, which the parsers have reported before.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use escapement_base::braces;
use serde_saphyr::granit_parser::{Event, Parser, Span};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The key with which a YAML mapping includes others.
const MERGE_KEY: &str = "<<";

/// The values of a text. The first is the list of its documents.
#[derive(Debug)]
pub(super) struct Positions(Vec<Entry>);

#[derive(Debug, Default)]
struct Entry {
    /// Its key in a mapping, and where that is written.
    key: Option<(String, Range<usize>)>,
    /// Where a scalar or an alias is written, or where a collection starts.
    bytes: Range<usize>,
    is_mapping: bool,
    children: Vec<usize>,
    /// The entry that it is an alias of.
    target: Option<usize>,
}

/// Where a value is written, in bytes from the start of the text.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// Its key, if it is in a mapping.
    pub(super) key: Option<Range<usize>>,
    /// A scalar, or the start of a collection.
    pub(super) value: Range<usize>,
    /// The first alias or merge on the way to it.
    pub(super) alias: Option<usize>,
    /// Whether this is the requested value, rather than its nearest ancestor.
    pub(super) is_exact: bool,
}

fn bytes_of(span: &Span) -> Range<usize> {
    span.start.byte_offset().unwrap_or_default()..span.end.byte_offset().unwrap_or_default()
}

impl Positions {
    /// Indexes YAML or JSON. Empty documents are not counted.
    pub(super) fn of_yaml(text: &str) -> Self {
        let mut positions = Self(vec![Entry::default()]);
        let mut open = vec![0];
        let mut anchors = BTreeMap::new();
        let mut key = None;
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            let parent = open.last().copied().unwrap_or_default();
            let mut entry = Entry { bytes: bytes_of(&span), ..Entry::default() };
            let is_key = positions.0[parent].is_mapping && key.is_none();
            let anchor = match &event {
                Event::Scalar { value, .. } if is_key => {
                    key = Some((value.to_string(), entry.bytes));
                    continue;
                }
                Event::Alias { .. } if is_key => {
                    key = Some((String::new(), entry.bytes));
                    continue;
                }
                Event::Scalar { value, style, .. } if parent == 0 && style.is_plain() && is_null(value) => {
                    continue;
                }
                Event::Scalar { anchor_id, .. } => *anchor_id,
                Event::Alias { anchor_id, .. } => {
                    entry.target = anchors.get(anchor_id).copied();
                    0
                }
                Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                    entry.is_mapping = matches!(event, Event::MappingStart { .. });
                    entry.bytes.end = entry.bytes.start;
                    open.push(positions.0.len());
                    *anchor_id
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    open.pop();
                    continue;
                }
                _ => continue,
            };

            entry.key = key.take();
            let index = positions.add(parent, entry);
            if anchor != 0 {
                anchors.insert(anchor, index);
            }
        }
        positions
    }

    /// Indexes TOML, which has one document.
    pub(super) fn of_toml(text: &str) -> Self {
        let mut positions = Self(vec![Entry::default()]);
        if let Ok(table) = DeTable::parse(text) {
            positions.add_toml(0, None, &Spanned::new(0..0, DeValue::Table(table.into_inner())));
        }
        positions
    }

    fn add_toml(&mut self, parent: usize, key: Option<(String, Range<usize>)>, value: &Spanned<DeValue<'_>>) {
        let is_mapping = value.get_ref().is_table();
        let index = self.add(parent, Entry { key, bytes: value.span(), is_mapping, ..Entry::default() });
        match value.get_ref() {
            DeValue::Table(table) => {
                for (key, child) in table {
                    self.add_toml(index, Some((key.get_ref().to_string(), key.span())), child);
                }
            }
            DeValue::Array(items) => {
                for item in items {
                    self.add_toml(index, None, item);
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, parent: usize, entry: Entry) -> usize {
        let index = self.0.len();
        self.0.push(entry);
        self.0[parent].children.push(index);
        index
    }

    /// The position of the value at a path that starts with the number of its document, or else that of its
    /// nearest ancestor.
    pub(super) fn find(&self, path: &[String]) -> Option<Position> {
        let mut index = 0;
        let mut alias = None;
        let mut is_exact = true;
        for step in path {
            let mut passed = alias;
            let Some(child) = self.child(index, step, &mut passed) else {
                is_exact = false;
                break;
            };
            index = child;
            alias = passed;
        }

        let entry = self.0.get(index).filter(|_| index != 0)?;
        let key = entry.key.as_ref().map(|(_, bytes)| bytes.clone());
        // Callers read the spelling of a scalar, which is at its anchor.
        let value = self.0[entry.target.unwrap_or(index)].bytes.clone();
        Some(Position { key, value, alias, is_exact })
    }

    /// Searches a collection, and then the mappings that it merges, in YAML's order of precedence.
    fn child(&self, parent: usize, step: &str, alias: &mut Option<usize>) -> Option<usize> {
        let mut pending = vec![(parent, *alias)];
        let mut searched = BTreeSet::new();
        while let Some((index, passed)) = pending.pop() {
            let entry = &self.0[index];
            if !searched.insert(index) {
                continue;
            }
            if let Some(target) = entry.target {
                pending.push((target, passed.or(Some(entry.bytes.start))));
                continue;
            }

            let key = |child: &usize| self.0[*child].key.as_ref().map_or("", |(key, _)| key);
            let mut children = entry.children.iter().copied();
            let found = match step.parse::<usize>() {
                Ok(number) if !entry.is_mapping => entry.children.get(number).copied(),
                _ => children
                    .clone()
                    .find(|it| key(it) == step)
                    .or_else(|| children.find(|it| fits(key(it), step))),
            };
            if found.is_some() {
                *alias = passed;
                return found;
            }

            for merged in entry.children.iter().filter(|child| key(child) == MERGE_KEY) {
                match &self.0[*merged] {
                    list if list.target.is_none() && !list.is_mapping => {
                        pending.extend(list.children.iter().rev().map(|item| (*item, passed)));
                    }
                    _ => pending.push((*merged, passed)),
                }
            }
        }
        None
    }
}

fn is_null(scalar: &str) -> bool {
    matches!(scalar, "" | "~") || scalar.eq_ignore_ascii_case("null")
}

/// Whether a key with variables can have become `filled`.
fn fits(key: &str, filled: &str) -> bool {
    let first = braces::find(key).next();
    first.is_some_and(|it| {
        filled.starts_with(&key[..it.range.start]) && filled.ends_with(braces::after_last(key))
    })
}
