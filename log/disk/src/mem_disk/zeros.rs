//! Extends a file's bytes with zeros.

const BLOCK_BYTES: usize = 4096;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// Has the effect of `bytes.resize(len, 0)`, which writes byte by byte in an unoptimised build.
pub(super) fn resize_zeroed(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.reserve(len - bytes.len());
    while bytes.len() < len {
        let missing = len - bytes.len();
        bytes.extend_from_slice(&ZEROS[..missing.min(BLOCK_BYTES)]);
    }
}
