// Package textfile reads the files that people save: configuration, keys, passphrases and lists.
// Every reader of such a file goes through it, so that all accept the same forms and explain a
// failure in the same words.
//
// [Text] and [Tidy] undo what editors do to text: byte-order marks, UTF-16, line ends and blanks.
// [Secrets] returns what a passphrase or password may have been before that. When parsing fails,
// [Explain] names a file of the wrong kind, or a character pasted from a web page. No error of this
// package quotes a file's content, except for the code of one such character.
//
// It must not know the formats of the files, opens none, and owns no goroutine.
package textfile
