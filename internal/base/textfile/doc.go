// Package textfile turns the files that people save into text: configuration, keys, passphrases and
// lists. Every reader of such a file goes through it, so that all accept the same forms.
//
// A file is UTF-8, unless a byte-order mark says that it is UTF-16. [Text] refuses anything else.
// [Secrets] returns what a passphrase or password may have been before an editor saved it. When parsing
// fails, [Explain] finds a character that was pasted from a web page. No error of this package quotes
// more of a file's content than the code of one character.
//
// It must not know the formats of the files, and owns no goroutine.
package textfile
