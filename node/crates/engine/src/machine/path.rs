//! Validation and splitting of znode paths.
//!
//! The rules match ZooKeeper's. ZooKeeper validates paths as UTF-16, and rejects characters that need a surrogate
//! pair.

use crate::error::ErrorCode;

/// The parent of the system znodes. This znode, `/zookeeper/quota` and `/zookeeper/config` always exist and
/// cannot be deleted.
pub const PROC: &str = "/zookeeper";
pub const QUOTA: &str = "/zookeeper/quota";
pub const CONFIG: &str = "/zookeeper/config";

/// The path of the znode that records whether an import is complete. Only a superuser may create or delete it, because
/// the Kubernetes operator relies on it to decide when to admit clients (docs/design/migration.md#the-import-record).
pub const IMPORT_RECORD: &str = "/zookeeper/raftkeeper_import";

/// Validates the path of a znode that is about to be created or written.
pub fn validate(path: &str) -> Result<(), ErrorCode> {
    let Some(rest) = path.strip_prefix('/') else {
        return Err(ErrorCode::BAD_ARGUMENTS);
    };
    if rest.is_empty() {
        return Ok(());
    }
    for name in rest.as_bytes().split(|&byte| byte == b'/') {
        if matches!(name, b"" | b"." | b"..") {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
    }
    // Fast path: almost all paths are printable ASCII.
    if rest.bytes().all(|byte| (0x20..0x7f).contains(&byte)) || rest.chars().all(is_allowed) {
        Ok(())
    } else {
        Err(ErrorCode::BAD_ARGUMENTS)
    }
}

fn is_allowed(character: char) -> bool {
    !matches!(u32::from(character),
        0..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..)
}

/// Splits a path into (parent, name). The parent of `/a` is "". Only checks that there is a slash and no NUL.
pub fn split(path: &str) -> Result<(&str, &str), ErrorCode> {
    if path.as_bytes().contains(&0) {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    path.rsplit_once('/').ok_or(ErrorCode::BAD_ARGUMENTS)
}

/// Returns whether the path is the root or a system znode, which cannot be deleted.
pub fn is_special(path: &str) -> bool {
    matches!(path, "/" | PROC | QUOTA | CONFIG)
}

/// Returns whether the path is `top` or one of its descendants.
pub fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a non-root znode could exist at this path. Callers use it to skip the lookup of a
/// malformed path.
pub fn can_exist(path: &str) -> bool {
    path.starts_with('/') && !path.ends_with('/') && !path.contains("//")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_validation_accepts_and_rejects_the_same_paths_as_zookeeper() {
        for good in
            ["/", "/a", "/a/b", "/a b", "/...", "/a/.b", "/a../b", "/é", "/\u{a0}", "/\u{ffef}"]
        {
            assert_eq!(validate(good), Ok(()), "{good:?}");
        }
        for bad in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "//a",
            "/a//b",
            "/.",
            "/..",
            "/a/.",
            "/a/../b",
            "/a/./b",
            "/a\0",
            "/\u{1}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{fffd}",
            "/\u{1f600}",
        ] {
            assert_eq!(validate(bad), Err(ErrorCode::BAD_ARGUMENTS), "{bad:?}");
        }
    }

    #[test]
    fn path_splits_at_the_last_slash() {
        assert_eq!(split("/a"), Ok(("", "a")));
        assert_eq!(split("/a/b"), Ok(("/a", "b")));
        assert_eq!(split("/a/"), Ok(("/a", "")));
        assert_eq!(split("a"), Err(ErrorCode::BAD_ARGUMENTS));
        assert_eq!(split("/a\0/b"), Err(ErrorCode::BAD_ARGUMENTS));
    }
}
