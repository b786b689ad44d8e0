//! The commands that README and the pages of `docs` show, for the tests of the programs.

use std::fs;
use std::path::Path;

/// A command's words, behind the page that shows it.
type Example = (String, Vec<String>);

/// The commands that start this program, by its name or by `cargo run -p NAME --`.
pub(crate) fn commands_of(program: &str) -> Vec<Example> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let root = root.into_iter().find(|folder| folder.join("docs").is_dir());
    let root = root.expect("the manual");
    let folders = ["", "start", "guides", "reference", "internals"].into_iter();
    let pages = folders.flat_map(|it| fs::read_dir(root.join("docs").join(it)).expect("a folder"));
    let pages = pages.map(|page| page.expect("a page").path());
    // Signature contexts and usage lines look like commands, but are not examples.
    let skipped = ["protocol.md", "commands.md"];
    let pages = pages.filter(|page| !skipped.iter().any(|name| page.ends_with(name)));
    let pages = pages.chain([root.join("README.md")]);
    let examples = pages.flat_map(|page| {
        let text = fs::read_to_string(&page).unwrap_or_default();
        let name = page.display().to_string();
        let commands = commands_in(&text, program).into_iter();
        commands.map(move |command| (name.clone(), words_of(&command)))
    });
    examples.collect()
}

/// The commands in a page: those in its text, and lines of its shell examples without their
/// comments.
fn commands_in(page: &str, program: &str) -> Vec<String> {
    let named = format!("{program} ");
    let built = format!("-p {program} -- ");
    let texts = page.split('`').skip(1).step_by(2);
    let texts = texts.filter(|text| text.starts_with(&named) && !text.contains("COMMAND"));
    let mut commands: Vec<String> = texts.map(str::to_owned).collect();
    for block in page.split("```sh\n").skip(1) {
        let block = block.split("```").next().unwrap_or_default();
        let block = block.replace("\\\n", " ");
        for line in block.lines().flat_map(|line| line.split("&&")) {
            let line = line.split(" # ").next().unwrap_or_default().trim();
            let line = line.split([';', '>', '|']).next().unwrap_or_default();
            if line.starts_with(&named) {
                commands.push(line.to_owned());
            } else if let Some((_, arguments)) = line.split_once(&built) {
                commands.push(format!("{named}{arguments}"));
            }
        }
    }
    commands
}

/// The words of a line, as a shell reads quotes.
pub(crate) fn words_of(line: &str) -> Vec<String> {
    let (mut words, mut quote) = (vec![String::new()], None);
    for letter in line.chars() {
        match (quote, letter) {
            (None, '\'' | '"') => quote = Some(letter),
            (Some(open), _) if open == letter => quote = None,
            (None, _) if letter.is_whitespace() => words.push(String::new()),
            (None | Some(_), _) => words.last_mut().expect("a word").push(letter),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
