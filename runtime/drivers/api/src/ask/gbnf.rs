//! Translates grammars of llama.cpp and vLLM into the syntax that engines read: Lark.
//!
//! Both have the same marks for sequences, alternatives, groups and repetitions, so a grammar is
//! translated word by word. A rule that is not recursive becomes a terminal of Lark, which is
//! matched as a whole, so that alternatives with the same beginning are distinguished. In a
//! recursive grammar a terminal matches as much text as it can.

use crate::render::quoted;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The grammar in Lark's syntax; nothing where the text is no grammar of this kind.
pub(super) fn to_lark(text: &str) -> Option<Result<String, String>> {
    // Some editors put a byte order mark before the first line.
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = Reader { text, rest: text };
    reader.skip_blanks();
    reader.name();
    reader.behind_head().map(|_| translate(text))
}

fn translate(text: &str) -> Result<String, String> {
    let rules = Reader { text, rest: text }.rules()?;
    let numbers = (0_usize..).zip(&rules).map(|(at, rule)| (rule.name, at));
    let numbers: BTreeMap<&str, usize> = numbers.collect();
    let root = numbers.get("root").ok_or("it has no rule `root`")?;
    let called = rules.iter().flat_map(Rule::calls);
    if let Some(name) = called.into_iter().find(|name| !numbers.contains_key(name)) {
        return Err(format!("it has no rule `{name}`"));
    }
    let mut known = vec![None; rules.len()];
    for at in 0..rules.len() {
        is_terminal(at, &rules, &numbers, &mut known);
    }
    let lark = |name: &str| match numbers[name] {
        at if known[at] == Some(true) => format!("T{at}"),
        at => format!("r{at}"),
    };
    let mut out = format!("start: {}\n", lark(rules[*root].name));
    for rule in &rules {
        let _ = write!(out, "{}:", lark(rule.name));
        for part in &rule.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Rule(name) => {
                    out.push(' ');
                    out.push_str(&lark(name));
                }
            }
        }
        out.push('\n');
    }
    Ok(out)
}

/// Whether a rule consists only of texts and of other such rules. Each rule is looked at once;
/// `known` has what was found.
fn is_terminal(
    at: usize,
    rules: &[Rule<'_>],
    numbers: &BTreeMap<&str, usize>,
    known: &mut [Option<bool>],
) -> bool {
    if let Some(known) = known[at] {
        return known;
    }
    // A rule that comes back to itself finds this.
    known[at] = Some(false);
    for name in rules[at].calls() {
        if !is_terminal(numbers[name], rules, numbers, known) {
            return false;
        }
    }
    known[at] = Some(true);
    true
}

#[derive(Debug)]
struct Rule<'a> {
    name: &'a str,
    parts: Vec<Part<'a>>,
}

#[derive(Debug)]
enum Part<'a> {
    /// In Lark's syntax.
    Text(String),
    Rule(&'a str),
}

impl<'a> Rule<'a> {
    fn calls(&self) -> impl Iterator<Item = &'a str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Rule(name) => Some(*name),
            Part::Text(_) => None,
        })
    }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn rules(mut self) -> Result<Vec<Rule<'a>>, String> {
        let mut rules: Vec<Rule<'a>> = Vec::new();
        // Whether another item must follow; without one the alternative is an empty text.
        let mut is_open = false;
        loop {
            self.skip_blanks();
            let name = self.name();
            let head = self.behind_head().filter(|_| !name.is_empty());
            let ends =
                name.is_empty() && (self.rest.is_empty() || self.rest.starts_with(['|', ')']));
            if is_open && (head.is_some() || ends) {
                push(&mut rules, Part::Text(" \"\"".to_owned()))?;
            }
            is_open = false;
            if let Some(behind) = head {
                self.rest = behind;
                if rules.iter().any(|rule| rule.name == name) {
                    return Err(format!("it has the rule `{name}` twice"));
                }
                if rules.len() == RULES_MAX {
                    return Err(format!("it has more than {RULES_MAX} rules"));
                }
                let parts = Vec::new();
                rules.push(Rule { name, parts });
                is_open = true;
                continue;
            }
            if !name.is_empty() {
                push(&mut rules, Part::Rule(name))?;
                continue;
            }
            let Some(letter) = self.next() else {
                return Ok(rules);
            };
            is_open = matches!(letter, '(' | '|');
            let part = match letter {
                '"' => format!(" {}", quoted(&self.literal()?)),
                '[' => format!(" {}", self.class()?),
                '.' => " /[\\x{0}-\\x{10ffff}]/".to_owned(),
                '(' | '|' => format!(" {letter}"),
                ')' | '*' | '+' | '?' => letter.to_string(),
                '{' => self.count()?,
                _ => {
                    let read = &self.text[..self.text.len() - self.rest.len()];
                    let line = read.matches('\n').count() + 1;
                    return Err(format!("unexpected `{letter}` in line {line}"));
                }
            };
            push(&mut rules, Part::Text(part))?;
        }
    }

    fn next(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let next = letters.next();
        self.rest = letters.as_str();
        next
    }

    fn skip_blanks(&mut self) {
        loop {
            self.rest = self.rest.trim_start();
            let Some(comment) = self.rest.strip_prefix('#') else {
                return;
            };
            self.rest = comment.trim_start_matches(|letter| letter != '\n');
        }
    }

    /// The name at this position, or nothing.
    fn name(&mut self) -> &'a str {
        let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
        let behind = self.rest.trim_start_matches(is_of_name);
        let name = &self.rest[..self.rest.len() - behind.len()];
        self.rest = behind;
        name
    }

    /// What follows the mark of a new rule, where the name before this is that of one.
    fn behind_head(&self) -> Option<&'a str> {
        let behind = self.rest.trim_start_matches([' ', '\t']);
        behind.strip_prefix("::=")
    }

    /// The text up to the next quotation mark.
    fn literal(&mut self) -> Result<String, String> {
        let mut out = String::new();
        while let Some(letter) = self.letter('"')? {
            out.push(letter);
        }
        Ok(out)
    }

    /// The letters up to the next bracket, as a pattern.
    fn class(&mut self) -> Result<String, String> {
        let mut out = "/[".to_owned();
        if let Some(behind) = self.rest.strip_prefix('^') {
            self.rest = behind;
            out.push('^');
        }
        loop {
            let range = self.rest.strip_prefix('-');
            if let Some(behind) = range.filter(|behind| !behind.starts_with(']'))
                && !out.ends_with(['[', '^'])
            {
                self.rest = behind;
                out.push('-');
            }
            match self.letter(']')? {
                Some(letter) => drop(write!(out, "\\x{{{:x}}}", u32::from(letter))),
                None => return Ok(out + "]/"),
            }
        }
    }

    /// The next letter, which may be written as an escape; nothing at the end mark.
    fn letter(&mut self, end: char) -> Result<Option<char>, String> {
        const UNENDED: &str = "a string or a character class is not closed";
        let letter = self.next().ok_or(UNENDED)?;
        if letter == end {
            return Ok(None);
        }
        if letter != '\\' {
            return Ok(Some(letter));
        }
        let escaped = self.next().ok_or(UNENDED)?;
        let digits = match escaped {
            'n' => return Ok(Some('\n')),
            'r' => return Ok(Some('\r')),
            't' => return Ok(Some('\t')),
            'x' => 2,
            'u' => 4,
            'U' => 8,
            other => return Ok(Some(other)),
        };
        let number = self.rest.get(..digits);
        let number = number.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let wrong = || format!("`\\{escaped}` must be followed by {digits} hexadecimal digits");
        let letter = number.and_then(char::from_u32).ok_or_else(wrong)?;
        self.rest = &self.rest[digits..];
        Ok(Some(letter))
    }

    /// How often something is repeated.
    fn count(&mut self) -> Result<String, String> {
        let (inner, behind) = self.rest.split_once('}').unwrap_or((self.rest, ""));
        self.rest = behind;
        let inner: String = inner.split_whitespace().collect();
        let (least, most) = inner.split_once(',').unwrap_or((&inner, &inner));
        let is_count = |text: &str| text.parse::<u16>().is_ok();
        if is_count(least) && (most.is_empty() || is_count(most)) {
            Ok(format!("{{{least},{most}}}"))
        } else {
            Err(format!(
                "`{{{inner}}}` must say how often: `{{2}}`, `{{2,}}` or `{{2,5}}`"
            ))
        }
    }
}

fn push<'a>(rules: &mut [Rule<'a>], part: Part<'a>) -> Result<(), String> {
    let rule = rules.last_mut().ok_or("it does not begin with a rule")?;
    rule.parts.push(part);
    Ok(())
}

/// The largest published grammars have some hundred.
const RULES_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn lark(text: &str) -> Result<String, String> {
        to_lark(text).expect("a grammar of this kind")
    }

    #[test]
    fn rules_that_never_come_back_to_themselves_are_terminals() {
        let list = "root ::= \"(\" item* \")\" # a list\n\nitem ::=\n  word | root\n\
                    word ::= [a-z]+ \" \"?\n";
        let expected = "start: r0\nr0: \"(\" r1* \")\"\nr1: T2 | r0\n\
                        T2: /[\\x{61}-\\x{7a}]/+ \" \"?\n";
        assert_eq!(lark(list).unwrap(), expected);
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}root ::= \"x\"");
            assert_eq!(lark(&text).unwrap(), "start: T0\nT0: \"x\"\n");
        }
    }

    #[test]
    fn what_is_written_in_another_way_means_the_same() {
        for (given, expected) in [
            (
                "\"a\\n\\x41\\u00e9\\U0001F310\\\"\"",
                "\"a\\nA\u{e9}\u{1F310}\\\"\"",
            ),
            ("[^\"\\]\\\\-]", "/[^\\x{22}\\x{5d}\\x{5c}\\x{2d}]/"),
            ("[-+0-9]", "/[\\x{2d}\\x{2b}\\x{30}-\\x{39}]/"),
            (".", "/[\\x{0}-\\x{10ffff}]/"),
            (
                "\"a\"{2} \"b\"{ 1, } \"c\"{0,3}",
                "\"a\"{2,2} \"b\"{1,} \"c\"{0,3}",
            ),
            ("( | \"a\" |)", "( \"\" | \"a\" | \"\")"),
            ("", "\"\""),
        ] {
            let expected = format!("start: T0\nT0: {expected}\n");
            assert_eq!(lark(&format!("root ::= {given}")).unwrap(), expected);
        }
    }

    #[test]
    fn a_fault_is_named() {
        for (given, fault) in [
            ("a ::= \"x\"", "no rule `root`"),
            ("root ::= b", "no rule `b`"),
            ("root ::= \"x\"\nroot ::= \"y\"", "`root` twice"),
            ("root ::= \"x", "not closed"),
            ("root ::= [x", "not closed"),
            ("root ::= \"\\x4\"", "2 hexadecimal"),
            ("root ::= \"x\"{y}", "how often"),
            ("root ::= \"x\"\n  <think>", "`<` in line 2"),
        ] {
            let found = lark(given).unwrap_err();
            assert!(found.contains(fault), "{given}: {found}");
        }
        let many: String = (0..=RULES_MAX)
            .map(|n| format!("r{n} ::= \"x\"\n"))
            .collect();
        assert!(lark(&many).unwrap_err().contains("1000 rules"));
    }

    #[test]
    fn the_largest_grammar_takes_no_longer_than_its_size_says() {
        let names: Vec<String> = (0..400).map(|n| format!("l{n}")).collect();
        let leaves = names.iter().map(|name| format!("{name} ::= \"x\"\n"));
        let all = names.join(" ");
        let chain = (0..500).map(|n| format!("r{n} ::= {all} r{}\n", n + 1));
        let ends = "r500 ::= \"y\"\nroot ::= r0".to_owned();
        let grammar: String = leaves.chain(chain).chain([ends]).collect();
        // A search that looks at all rules again for each rule would take a minute.
        assert!(lark(&grammar).unwrap().starts_with("start: T"));
    }

    #[test]
    fn lark_stays_as_it_is() {
        for text in [
            "start: \"a ::= b\"",
            "",
            "// root ::= \"x\"\nstart: /x/",
            "%llguidance {}",
        ] {
            assert!(to_lark(text).is_none(), "{text}");
        }
    }

    #[test]
    fn no_text_is_too_odd() {
        let pieces = [
            "root", "::=", "\"", "[", "]", "^", "-", "\\", "x", "u12", "(", ")", "|", "*", "{",
            "}", ",", "3", "\n", "#", " ", ".", "\u{e9}", "<",
        ];
        let mut random = kernel::Entropy::from_seed([7; 32]);
        let mut next = |below: usize| random.below(below as u64) as usize;
        for _ in 0..20_000 {
            let count = next(12);
            let body: String = (0..count).map(|_| pieces[next(pieces.len())]).collect();
            let read = lark(&format!("root ::= {body}"));
            assert!(read.map_or_else(|why| !why.is_empty(), |lark| lark.starts_with("start: ")));
        }
    }
}
