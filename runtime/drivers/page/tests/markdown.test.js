import assert from "node:assert/strict";
import { test } from "node:test";
import { blocks, direction } from "../src/pages/markdown-lexer.js";

// What the page shows, with formatting in brackets.
function shown(token) {
  const all = (tokens) => tokens.map(shown).join("");
  const row = (cells) => cells.map((it) => all(it.tokens)).join("¦");
  if (token.type === "table") return [token.header, ...token.rows].map(row).join("\n");
  if (token.type === "list") return token.items.map((it) => `〔${it.value ?? ""}:${all(it.tokens)}〕`).join("");
  if (token.type === "maths") return `〔maths:${token.tex}〕`;
  if (["strong", "em", "del", "blockquote"].includes(token.type)) return `〔${token.type}:${all(token.tokens)}〕`;
  if (token.type === "br") return "\n";
  return token.tokens ? all(token.tokens) : (token.text ?? token.raw);
}

const read = (text) => blocks(text).map(shown).join("");

test("numbers, operators and paths stay as they are", () => {
  for (const text of [
    "2*3*4",
    "2**3**4 and x**n + y**n",
    "(a+b)*(c+d)*-2*.5",
    "长*宽*高，单价*3*数量",
    "2**(n-1) + 2**(n+1), 2**.5 + 3**.5, e**(x) + e**(y)",
    "x²*y²*z and |a|*|b|*|c|",
    "SELECT COUNT(*), SUM(*)",
    String.raw`..\..\src`,
    String.raw`C:\Program Files\*.exe`,
    "3~5天，100~200元",
    "about ~5 or ~7, 1~~2~~3",
    "5$-10$",
    "It costs 5$, 7$ or $5-$10.",
    String.raw`C:\Users\me\.ssh`,
    String.raw`C:\_old\*.txt, %APPDATA%\#1 and \\server\share\(new)`,
    "In C:\\temp\\\nand on",
    String.raw`\d+\.\d+`,
    "__init__ and __name__",
    "a[i](2) and [x+1](x-1)",
    "[1]: 42",
    ">= 5",
    "> 100 kg",
    "+ 5",
  ]) {
    assert.equal(read(text), text);
  }
});

test("formatting works, also without spaces around it", () => {
  for (const [text, expected] of [
    ["**注意：**请先备份。", "〔strong:注意：〕请先备份。"],
    ["这是**“重点”**的**第2步**", "这是〔strong:“重点”〕的〔strong:第2步〕"],
    ["**2*3** is *a 2*3 b*, ***so***", "〔strong:2*3〕 is 〔em:a 2*3 b〕, 〔em:〔strong:so〕〕"],
    ["**a `**` b** ~~no~~ __very much__", "〔strong:a ** b〕 〔del:no〕 〔strong:very much〕"],
    [String.raw`1\. a\_b \*c\*`, "1. a_b *c*"],
    ["这是*重点*内容和*Python*语言", "这是〔em:重点〕内容和〔em:Python〕语言"],
    ["**COVID**-19, **方案A**3天，Python**3.12**版", "〔strong:COVID〕-19, 〔strong:方案A〕3天，Python〔strong:3.12〕版"],
    ["**2**10** and __bold__", "〔strong:2**10〕 and 〔strong:bold〕"],
    ["> 80% of it is luck.\n> Anna", "〔blockquote:80% of it is luck.\nAnna〕"],
    ["+ 2 eggs\n+ salt", "〔:2 eggs〕〔:salt〕"],
    ["> 1. Said", "〔blockquote:〔:Said〕〕"],
    ["1. a\n3. b\n7. c", "〔1:a〕〔3:b〕〔7:c〕"],
    ["1. a\n1. b", "〔:a〕〔:b〕"],
    ["[a](https://example.org)", "a"],
  ]) {
    assert.equal(read(text), expected);
  }
});

test("a formula hides nothing", () => {
  assert.equal(read(String.raw`$$ 20% \times 85\% = 17 $$`), String.raw`〔maths: 20\% \times 85\% = 17 〕`);
  assert.equal(read("$3~5$ and 10$^6$"), String.raw`〔maths:3∼5〕 and 10〔maths:^6〕`);
});

test("a table keeps each cell", () => {
  const row = (text) => read(`| A | B |\n|---|---|\n${text}`).split("\n").slice(1).join();
  assert.equal(row("| $P(A|B)$ | 0.5 |"), "〔maths:P(A|B)〕¦0.5");
  assert.equal(row(String.raw`| $\|x\|$ | a \| b |`), String.raw`〔maths:\|x\|〕¦a | b`);
  assert.equal(row(String.raw`| $P(A\|B)$ | 1 |`), "〔maths:P(A|B)〕¦1");
  assert.equal(row("| `a || b` | 1 |"), "a || b¦1");
  assert.equal(row("|$5|$10|"), "$5¦$10");
  assert.equal(row("| ` | ` |"), "`¦`");
  assert.equal(row("| | 2 |"), "¦2");
  assert.equal(row("| 1 | 2 | 3 |"), "1¦2¦3");
});

test("no digit of a random text is lost, and no star between two of them", () => {
  const pieces = "1 23 4*5 * ** _ ~ ~~ $ $$ \\ | ` % [ ] ( ) : # > + - 字 a \n \n\n \n|-|-|\n".split(" ");
  let seed = 1;
  const below = (end) => (seed = (seed * 48_271) % 2_147_483_647) % end;
  for (let round = 0; round < 3_000; round += 1) {
    const parts = Array.from({ length: 1 + below(14) }, () => pieces[below(pieces.length)] + " ".repeat(below(3) === 0));
    // The numbers of a list are drawn by the browser.
    const text = parts.join("").replaceAll(/(?<=\d)\)/g, "]");
    const kept = (it) => it.match(/4\*5|\d/g)?.join();
    const all = blocks(text).map((it) => (it.lang ?? "") + shown(it));
    assert.equal(kept(all.join("")), kept(text), JSON.stringify(text));
  }
});

test("a text runs in the direction of most of its letters", () => {
  assert.equal(direction("Python هي لغة برمجة سهلة، جرّب `print(hello_world)`"), "rtl");
  assert.equal(direction("שלום means peace, and also hello"), "ltr");
  assert.equal(direction("قم بتثبيت Visual Studio Code"), "rtl");
  assert.equal(direction("1 + 2"), undefined);
});
