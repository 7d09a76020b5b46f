// Package renewal renews certificates in files and contexts. A renewal changes the dates, and nothing else: it
// often runs unattended, as root, in another program's directory.
//
// The decisions are pure functions of a [Holding], the content of a certificate's files:
//
//   - Is it due? [Policy.Due], and for a context also [DueEarly].
//   - Who asks, and with which key? [Policy.Plan].
//   - Which files change, and how? [Plan.Changes].
//
// [Job.Run] carries them out. It reads the files, asks a [Signer], and replaces the files under a lock. They keep
// their durable.Access. If it is killed between the key and the certificate, the next run finishes its work.
// [Keep] repeats a Job for --daemon, and [Context] runs one for the commands that use a context.
//
// The package must not know flags or output formats, and owns no goroutine.
package renewal
