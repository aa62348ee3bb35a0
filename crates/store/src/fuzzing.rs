//! The fuzz target for journal frames, leaves and records. An input is parsed as it is, and again behind
//! valid checksums.

use escapement_history::ports::Tree;

use super::record::{decode_plain_record, encode_plain_record};
use super::run::Run;
use super::{journal, leaves};

const TREE: Tree = Tree::Output;
const KEY: &[u8] = b"key";

/// Parses the input in every format, and returns whether it yielded a row under the test key.
pub fn read(input: &[u8]) -> bool {
    let record = encode_plain_record(TREE, KEY, input);
    assert_eq!(decode_plain_record(TREE, KEY, &record).ok().as_deref(), Some(input));
    let mut runs: Vec<Run> = Vec::new();
    for content in [Some(input), journal::take_frame(&mut &input[..])].into_iter().flatten() {
        runs.extend(journal::decode(content).into_iter().flatten().map(|(_, run)| run));
    }
    let with_mark = |mark: u8| [&[mark], record.as_slice()].concat();
    for leaf in [input, &with_mark(leaves::LEAF), &with_mark(leaves::COMPRESSED)] {
        runs.extend(leaves::rows_of(None, TREE, KEY, leaf));
    }
    runs.iter().any(|run| run.merged(run).get(KEY).is_some())
}

/// Valid inputs from which fuzzing starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let config = bincode::config::standard();
    let run = Run::sorted(vec![(KEY, Some(b"value".as_slice())), (b"removed".as_slice(), None)]);
    let batch = bincode::encode_to_vec(vec![(TREE.name(), run.as_bytes())], config).expect("encodable");
    let head = [batch.len() as u32, crc32c::crc32c(&batch)].map(u32::to_le_bytes);
    let frame = [head.as_flattened(), &batch].concat();
    let rows = vec![(0_usize, KEY, b"value".as_slice()), (3, b"s".as_slice(), b"value".as_slice())];
    let leaf = bincode::encode_to_vec(rows, config).expect("encodable");
    vec![
        batch,
        frame,
        lz4_flex::block::compress_prepend_size(&leaf),
        leaf,
        encode_plain_record(TREE, KEY, b"value"),
    ]
}
