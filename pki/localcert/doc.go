// Package localcert lets a command show a member that its temporary certificate comes from the member's own host.
//
// The certificate is not in the inventory, so the cluster cannot tell where it was issued, or whether that was
// before a revocation. While the command runs, it keeps an empty marker file in <data-dir>/pki, whose name has the
// certificate's serial number and hash. That grants nothing new: whoever can sign a certificate and write to that
// directory can also add it to the inventory. The marker of a killed command is harmless, because the certificate's
// key existed only in its memory.
//
// The package does not verify certificates, and owns no goroutine.
package localcert
