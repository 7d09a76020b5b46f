// node token.mjs ISSUER CLIENT ACCOUNT prints an ID token from the authorization code flow with PKCE.
// It fills in the provider's forms in place of a person with a browser.
import { createHash, randomUUID } from "node:crypto";

const [issuer, client_id, account] = process.argv.slice(2);
const redirect_uri = "http://127.0.0.1/done"; // never requested
const code_verifier = randomUUID() + randomUUID();
const cookies = new Map();

async function request(url, form) {
  const response = await fetch(url, {
    redirect: "manual",
    headers: { cookie: [...cookies.values()].join("; ") },
    ...(form && { method: "POST", body: new URLSearchParams(form) }),
  });
  if (response.status >= 400) throw new Error(`${url}: ${response.status} ${await response.text()}`);
  for (const cookie of response.headers.getSetCookie()) cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
  return response;
}

const next = async (url, form) => new URL((await request(url, form)).headers.get("location"), issuer);

const endpoints = await (await request(`${issuer}/.well-known/openid-configuration`)).json();
let url = `${endpoints.authorization_endpoint}?` + new URLSearchParams({
  client_id,
  redirect_uri,
  response_type: "code",
  scope: "openid email",
  nonce: randomUUID(),
  code_challenge: createHash("sha256").update(code_verifier).digest("base64url"),
  code_challenge_method: "S256",
});
for (const form of [{ prompt: "login", login: account, password: "any" }, { prompt: "consent" }]) {
  url = await next(await next(url), form);
}
const code = (await next(url)).searchParams.get("code");
const tokens = await request(endpoints.token_endpoint, { grant_type: "authorization_code", client_id, redirect_uri, code, code_verifier });
console.log((await tokens.json()).id_token);
