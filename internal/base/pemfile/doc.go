// Package pemfile reads files with certificates, keys and revocation lists in the forms that
// people have: DER, and PEM with a byte-order mark, in UTF-16, indented, or with text around it.
// Unlike encoding/pem, it reports a block that it cannot decode. The whole project reads such files
// through this package.
//
// It must not know what the blocks are for, and owns no goroutine.
package pemfile
