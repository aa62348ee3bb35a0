//! Parses YAML and JSON files into trees with line numbers.
//!
//! A file is split at `---` first, as kubectl does, so that a syntax error costs only its own document.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::braces;
use escapement_formats::json::shown;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};

use super::conversion::odd_column;
use super::source_tree::{Content, Node, Refusal};
use super::{Conversion, Location, SourceFile};

const DEPTH_MAX: usize = 100;
/// How much memory anchors and aliases may copy in one document, and in one file.
const DOCUMENT_COPY_BYTES_MAX: usize = 16 << 20;
const FILE_COPY_BYTES_MAX: usize = 128 << 20;

/// Calls `convert` for each document of a file that is not empty, and reports those that cannot be parsed.
pub(super) fn for_each_document(
    file: &SourceFile,
    conversion: &mut Conversion,
    mut convert: impl FnMut(&Node, &mut Conversion),
) {
    let mut file_budget = FILE_COPY_BYTES_MAX;
    // YAML takes all three for line ends.
    let whole = file.text.replace("\r\n", "\n").replace('\r', "\n");
    for (lines_before, text) in split(&whole) {
        // Such a character is valid YAML, so the error appears in another line, if at all.
        let mut lines = (lines_before + 1..).zip(text.lines());
        if let Some((number, found)) =
            lines.find_map(|(number, line)| Some((number, odd_column(line, false)?)))
        {
            let text =
                format!("{found}, which becomes part of a key or value: retype it if that is not meant");
            conversion.advise(&Location::line(&file.path, number), text);
        }

        let budget = file_budget.min(DOCUMENT_COPY_BYTES_MAX);
        let mut builder = Builder { budget, ..Builder::default() };
        let outcome = builder.parse(text, lines_before);
        file_budget -= budget - builder.budget;
        if let Err(mut refusal) = outcome {
            if braces::occur_in(text) {
                refusal.reason.push_str("; if this is a template, render it first");
            }
            refusal.report(&file.path, "the document", conversion);
            continue;
        }
        for document in builder.documents.iter().filter(|node| !matches!(node.content, Content::Null)) {
            convert(document, conversion);
        }
    }
}

/// The documents of a text, each with the number of lines before it.
fn split(text: &str) -> Vec<(usize, &str)> {
    let mut documents = Vec::new();
    let (mut start, mut lines_before, mut offset) = (0, 0, 0);
    // Directives and comments belong to the document that follows them.
    let mut has_content = false;
    for (index, line) in text.split_inclusive('\n').enumerate() {
        let is_marker =
            line.strip_prefix("---").is_some_and(|rest| rest.chars().take(1).all(char::is_whitespace));
        if is_marker && has_content {
            documents.push((lines_before, &text[start..offset]));
            (start, lines_before) = (offset, index);
        }
        has_content |= !line.trim().is_empty() && !line.starts_with(['%', '#']);
        offset += line.len();
    }
    documents.push((lines_before, &text[start..]));
    documents
}

/// A list or mapping whose end has not been reached.
struct OpenCollection {
    line: Option<usize>,
    anchor: Option<usize>,
    /// For a mapping, keys and values alternate.
    children: Vec<Node>,
}

#[derive(Default)]
struct Builder {
    documents: Vec<Node>,
    open: Vec<OpenCollection>,
    anchors: BTreeMap<usize, Node>,
    /// The bytes that may still be copied.
    budget: usize,
}

impl Builder {
    fn parse(&mut self, text: &str, lines_before: usize) -> Result<(), Refusal> {
        for event in Parser::new_from_str(text) {
            let (event, span) = event.map_err(|error| Refusal {
                line: Some(lines_before + error.marker().line()),
                reason: format!("invalid YAML or JSON: {}", error.info()),
            })?;
            let line = Some(lines_before + span.start.line());
            self.handle(&event, line).map_err(|reason| Refusal { line, reason })?;
        }
        Ok(())
    }

    fn handle(&mut self, event: &Event<'_>, line: Option<usize>) -> Result<(), String> {
        if let Some(tag) = event.tag().filter(|tag| tag.core_suffix().is_none_or(|name| name == "binary")) {
            return Err(format!("the tag `{}` is not supported", shown(&tag.original())));
        }
        match event {
            Event::Scalar { value, style, .. } => {
                let is_plain = matches!(style, ScalarStyle::Plain { .. })
                    && !event.tag().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let is_null = is_plain && matches!(&**value, "" | "~" | "null" | "Null" | "NULL");
                let content = if is_null { Content::Null } else { Content::Scalar(value.to_string()) };
                self.add(Node::new(line, content).typed_by_spelling(is_plain), event.anchor_id())
            }
            Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                check_depth(self.open.len())?;
                self.open.push(OpenCollection { line, anchor: event.anchor_id(), children: Vec::new() });
                Ok(())
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some(OpenCollection { line, anchor, children }) = self.open.pop() else { return Ok(()) };
                let is_list = matches!(event, Event::SequenceEnd { .. });
                let content = if is_list { Content::List(children) } else { mapping(children)? };
                self.add(Node::new(line, content), anchor)
            }
            Event::Alias { anchor_id, .. } => {
                let node =
                    self.anchors.get(anchor_id).ok_or("an alias refers to a value that contains it")?;
                charge(node, self.open.len(), &mut self.budget)?;
                self.add(node.clone(), None)
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, node: Node, anchor: Option<usize>) -> Result<(), String> {
        if let Some(anchor) = anchor {
            charge(&node, 0, &mut self.budget)?;
            self.anchors.insert(anchor, node.clone());
        }
        self.open.last_mut().map_or(&mut self.documents, |parent| &mut parent.children).push(node);
        Ok(())
    }
}

fn check_depth(depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX { Err(format!("it is nested more than {DEPTH_MAX} levels deep")) } else { Ok(()) }
}

/// Subtracts the size of a copy of `node` from `budget`, before the copy is made.
fn charge(node: &Node, depth: usize, budget: &mut usize) -> Result<(), String> {
    check_depth(depth)?;
    let text_bytes = match &node.content {
        Content::Scalar(text) => text.len(),
        Content::Mapping(fields) => fields.iter().map(|(key, _)| key.len()).sum(),
        Content::Null | Content::List(_) => 0,
    };
    *budget =
        budget.checked_sub(size_of::<Node>() + text_bytes).ok_or("its aliases expand to too much data")?;
    match &node.content {
        Content::List(items) => items.iter().try_for_each(|item| charge(item, depth + 1, budget)),
        Content::Mapping(fields) => fields.iter().try_for_each(|(_, value)| charge(value, depth + 1, budget)),
        Content::Null | Content::Scalar(_) => Ok(()),
    }
}

/// Pairs keys with values and resolves merge keys (`<<`).
fn mapping(children: Vec<Node>) -> Result<Content, String> {
    let (mut fields, mut merged) = (Vec::new(), Vec::new());
    let mut children = children.into_iter();
    while let (Some(key), Some(mut value)) = (children.next(), children.next()) {
        let Content::Scalar(name) = key.content else { return Err("a key is not a string".into()) };
        if name != "<<" {
            value.line = key.line;
            fields.push((name, value));
        } else if let Content::List(sources) = value.content {
            merged.extend(sources);
        } else {
            merged.push(value);
        }
    }
    if !merged.is_empty() {
        let mut names: BTreeSet<String> = fields.iter().map(|(name, _)| name.clone()).collect();
        for source in merged {
            let Content::Mapping(inherited) = source.content else {
                return Err("`<<` needs a mapping".into());
            };
            fields.extend(inherited.into_iter().rev().filter(|(name, _)| names.insert(name.clone())));
        }
    }
    Ok(Content::Mapping(fields))
}
