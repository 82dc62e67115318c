//! Reads the files of a source tree once, without build output, dependencies and hidden files.

use std::fs;
use std::path::Path;

use crate::tokenizer::Source;

/// Directories with generated or downloaded files.
const NOT_OURS: [&str; 4] = ["target", ".git", "node_modules", "campanile-data"];
/// Extensions of text files, in addition to Rust.
const TEXTS: [&str; 11] = ["toml", "md", "txt", "yaml", "yml", "sh", "service", "tsv", "html", "json", "ts"];
/// Text files without an extension.
const NAMED: [&str; 5] = ["Makefile", "Dockerfile", "run", "LICENSE-APACHE", "LICENSE-MIT"];

/// A tree of files.
#[derive(Default)]
pub(crate) struct Tree {
    /// Every `.rs` file, by its path from the root.
    pub(crate) rust: Vec<File>,
    /// Every other text file.
    pub(crate) texts: Vec<File>,
    /// The path of every image.
    pub(crate) images: Vec<String>,
}

/// A file.
pub(crate) struct File {
    /// The path from the root, with `/`.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl File {
    /// Searches the text, which is much faster than splitting it into tokens.
    pub(crate) fn contains_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.contains(word))
    }

    pub(crate) fn source(&self) -> Source {
        Source::read(&self.text).unwrap_or_else(|error| panic!("{}: {error}", self.path))
    }
}

impl Tree {
    /// Reads the tree under `root`, sorted by path.
    pub(crate) fn read(root: &Path) -> Self {
        let mut tree = Self::default();
        tree.walk(root, "");
        tree.rust.sort_by(|a, b| a.path.cmp(&b.path));
        tree.texts.sort_by(|a, b| a.path.cmp(&b.path));
        tree
    }

    /// Returns the text of the file at `path`, if it exists.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.texts.iter().find(|file| file.path == path).map(|file| file.text.as_str())
    }

    fn walk(&mut self, folder: &Path, prefix: &str) {
        for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            let path = if prefix.is_empty() { name.clone() } else { format!("{prefix}/{name}") };
            if entry.file_type().unwrap().is_dir() {
                if !NOT_OURS.contains(&name.as_str()) {
                    self.walk(&entry.path(), &path);
                }
                continue;
            }
            let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
            let list = match ending {
                "rs" => &mut self.rust,
                _ if TEXTS.contains(&ending) || NAMED.contains(&name.as_str()) => &mut self.texts,
                "png" => {
                    self.images.push(path);
                    continue;
                }
                _ => continue,
            };
            // Files may change during the check; one that was deleted is skipped.
            if let Ok(text) = fs::read_to_string(entry.path()) {
                list.push(File { path, text });
            }
        }
    }
}
