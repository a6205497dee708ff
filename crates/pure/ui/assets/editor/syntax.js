// @ts-check
// Tokenizers for JSON, YAML, HCL and XML.
//
// They run in linear time on any text: a string or comment that is not closed still matches, and
// the last alternative consumes a word that nothing else matched, so no text is scanned repeatedly.

/** @typedef {{ kind: string, start: number, end: number }} Token */

const TOKEN_KINDS = ["comment", "key", "string", "literal"];

/** @param {RegExp[]} alternatives */
const anyOf = (...alternatives) => new RegExp(alternatives.map(({ source }) => source).join("|"), "g");

/** @type {Record<string, RegExp | undefined>} */
const GRAMMARS = {
  json: anyOf(/(?<key>"(?:[^"\\\n]|\\.)*"(?=[ \t]*:))/, /(?<string>"(?:[^"\\\n]|\\.)*"?)/, /(?<literal>-?\d[\w.+-]*|(?:true|false|null)\b)/, /\w+/),
  yaml: anyOf(
    /(?<comment>(?<!\S)#.*)/,
    /(?<key>[\w./-]+(?=:(?!\S)))/,
    /(?<string>(?<!\w)(?:"(?:[^"\\\n]|\\.)*"?|'[^'\n]*'?))/,
    /(?<literal>(?:true|false|null|~|-?\d+(?:\.\d+)?)(?![\w./-]))/,
    /[\w./-]+/,
  ),
  hcl: anyOf(
    /(?<comment>(?:#|\/\/).*|\/\*[^]*?(?:\*\/|$))/,
    /(?<string>"(?:[^"\\\n]|\\.)*"?|<<-?(?<tag>\w+)[^]*?(?:\n[ \t]*\k<tag>\b|$))/,
    /(?<literal>-?\d[\w.]*|(?:true|false|null)(?![\w-]))/,
    /(?<key>[\w-]+(?=[ \t]*[={"]))/,
    /[\w-]+/,
  ),
  xml: anyOf(/(?<comment><!--[^]*?(?:-->|$))/, /(?<key><[/?!]?[\w:.-]+|[/?]?>)/, /(?<string>(?<==)(?:"[^"]*"?|'[^']*'?))/, /(?<literal>[\w:.-]+(?==))/, /[\w:.-]+/),
};

/**
 * Guesses a syntax from a key's extension, or else from the start of its value.
 * @param {string} name
 * @param {string} text
 */
export function detectSyntax(name, text) {
  const extension = /\.(json|ya?ml|hcl|tf|nomad|xml)$/i.exec(name)?.[1].toLowerCase();
  if (extension) return extension.replace("yml", "yaml").replace(/tf|nomad/, "hcl");
  const lines = text.slice(0, 2000).split("\n");
  const first = lines.map((line) => line.trim()).find((line) => line && !/^(#|\/\/)/.test(line)) ?? "";
  if (/^[{[]/.test(first)) return "json";
  if (first.startsWith("<")) return "xml";
  if (/^(---|- |[\w./-]+:(\s|$))/.test(first)) return "yaml";
  return /^[\w-]+\s*[={"]/.test(first) ? "hcl" : "text";
}

/**
 * Returns the first `limit` tokens that overlap a range of the text, cut to that range.
 * @param {string} syntax
 * @param {string} text
 * @param {{ start: number, end: number, limit: number }} range
 */
export function tokenize(syntax, text, { start, end, limit }) {
  /** @type {Token[]} */
  const tokens = [];
  const grammar = GRAMMARS[syntax];
  for (const match of grammar ? text.slice(0, end).matchAll(grammar) : []) {
    const index = match.index ?? 0;
    const kind = index + match[0].length > start && TOKEN_KINDS.find((name) => match.groups?.[name]);
    if (kind && tokens.push({ kind, start: Math.max(index, start), end: index + match[0].length }) >= limit) break;
  }
  return tokens;
}
