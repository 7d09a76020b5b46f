// node provider.mjs URL KEY... serves an OpenID provider that signs with the first key. It generates missing keys.
import { generateKeyPairSync } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

const [issuer, ...names] = process.argv.slice(2);

const keys = names.map((kid) => {
  const file = `${kid}.jwk`;
  if (!existsSync(file)) {
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    writeFileSync(file, JSON.stringify({ ...privateKey.export({ format: "jwk" }), kid }));
  }
  return JSON.parse(readFileSync(file));
});

const provider = new Provider(issuer, {
  jwks: { keys },
  clients: ["conclave", "wiki"].map((client_id) => ({
    client_id,
    application_type: "native",
    token_endpoint_auth_method: "none",
    redirect_uris: ["http://127.0.0.1/done"],
  })),
  claims: { email: ["email", "email_verified"] },
  conformIdTokenClaims: false, // puts the email into the ID token
  // The account "unverified" has entered alice's address.
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub === "unverified" ? "alice" : sub}@example.com`, email_verified: sub !== "unverified" }),
  }),
});

const { hostname, port } = new URL(issuer);
createServer({ cert: readFileSync("server/server.pem"), key: readFileSync("server/server-key.pem") }, provider.callback())
  .listen(port, hostname, () => console.log("listening"));
