//! Checks that files, headings, directories and tests that the documentation mentions exist.
//!
//! The check reads links and code spans in Markdown. A code span counts if it is a path into one of the crates with a
//! file extension or a slash at the end. `file.rs::name` requires a test with that name in the file. It also reads the addresses
//! of the manual in Rust and TypeScript, with which the help, errors and the dashboard link to a section.

use crate::tree::Tree;

/// Top-level directories that a code span can refer to.
const FOLDERS: [&str; 7] = ["core/", "storage/", "raft/", "node/", "cluster-tests/", "deploy/", "docs/"];

/// Returns every link and code span without a target.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for file in tree.texts.iter().filter(|file| file.path.ends_with(".md")) {
        let folder = file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
        let prose = without_code_blocks(&file.text);
        let links = between(&prose, "](", ")").filter(|link| !link.contains("://"));
        let links = links.map(|link| match link.starts_with('#') {
            true => format!("{}{link}", file.path),
            false => resolve(folder, link),
        });
        let spans = between(&prose, "`", "`").filter(|span| is_path(span)).map(str::to_owned);
        let lost = links.chain(spans).filter(|pointer| !leads_somewhere(tree, pointer));
        findings.extend(lost.map(|pointer| format!("{}: {pointer} does not exist", file.path)));
    }
    let scripts = tree.texts.iter().filter(|file| file.path.ends_with(".ts"));
    for file in tree.rust.iter().chain(scripts).filter(|file| file.path.starts_with("node/")) {
        let lost = served_pages(&file.text).filter(|pointer| !leads_somewhere(tree, pointer));
        findings.extend(lost.map(|pointer| format!("{}: {pointer} does not exist", file.path)));
    }
    findings
}

/// Returns the source of each page whose address on a node is in the text, with its anchor.
fn served_pages(text: &str) -> impl Iterator<Item = String> {
    let ends_address = |letter: char| !letter.is_ascii_alphanumeric() && !"/.#-_".contains(letter);
    let addresses = text.split("/docs/").skip(1).filter_map(move |rest| rest.split(ends_address).next());
    let pages = addresses.filter(|address| address.contains(".html") && *address != "index.html");
    pages.map(|address| format!("docs/{}", address.replace(".html", ".md")))
}

fn leads_somewhere(tree: &Tree, pointer: &str) -> bool {
    if let Some((path, anchor)) = pointer.split_once('#') {
        return tree.text(path).is_some_and(|page| anchors(page).iter().any(|known| known == anchor));
    }
    let (path, test) = pointer.split_once("::").map_or((pointer, None), |(path, test)| (path, Some(test)));
    let mut files = tree.rust.iter().chain(&tree.texts);
    match test {
        _ if path.ends_with('/') => files.any(|file| file.path.starts_with(path)),
        Some(test) => files.any(|file| file.path == path && file.text.contains(&format!("fn {test}("))),
        None => files.any(|file| file.path == path) || tree.images.iter().any(|image| image == path),
    }
}

/// Returns the anchors that GitHub gives the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let is_kept = |letter: &char| letter.is_alphanumeric() || "-_".contains(*letter);
    let anchor = |heading: &str| {
        heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-")
            .chars()
            .filter(is_kept)
            .collect()
    };
    without_code_blocks(page).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

fn is_path(span: &str) -> bool {
    let path = span.split("::").next().unwrap_or(span);
    let last = path.rsplit('/').next().unwrap_or(path);
    FOLDERS.iter().any(|folder| path.starts_with(folder))
        && !path.contains([' ', '*'])
        && (last.is_empty() || last.contains('.'))
}

/// Converts a relative link to a path from the root.
fn resolve(folder: &str, link: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in link.split('/') {
        match part {
            "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn without_code_blocks(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

/// Returns the texts between two markers that are on one line.
fn between<'a>(text: &'a str, open: &'a str, close: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().flat_map(move |line| {
        let mut rest = line;
        std::iter::from_fn(move || {
            let start = rest.find(open)? + open.len();
            let end = start + rest[start..].find(close)?;
            let found = &rest[start..end];
            rest = &rest[end + close.len()..];
            Some(found)
        })
    })
}
