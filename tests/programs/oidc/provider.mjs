// The certified `oidc-provider` as the provider of the tests: node provider.mjs STATE.json
//
// The file is read for every request, so a test changes the provider by rewriting it:
//   issuer, listen, port, certificate, key, redirect_uris   where it is (these count from the start)
//   people    by id: the claims of each person; somebody who is absent is disabled
//   keys      a number; another one turns the signing key over, between RSA and P-256
//   skew      seconds by which its clock is ahead
//   away      every request loses its connection
//   id_token  claims that replace those of ID tokens
//   described members that replace those of its description
//   dialect   keycloak: the device flow needs PKCE. entra: grants are redeemed without the secret
//   refusal   the error with which it answers refresh tokens
// The client is portolan, with the secret below. Every password is right.
// POST /mint signs any claims with the present key, as a CI system or a cluster does.

import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { json } from 'node:stream/consumers';

import Provider from 'oidc-provider';

const read = () => JSON.parse(readFileSync(process.argv[2], 'utf8'));
let state = read();
const realNow = Date.now;
Date.now = () => realNow() + 1000 * (state.skew ?? 0);

// Grants outlive a change of keys, as they do in a provider's database.
const stored = new Map();
class Adapter {
  constructor(model) {
    this.model = model;
  }
  async upsert(id, payload) {
    stored.set(`${this.model} ${id}`, payload);
  }
  async find(id) {
    return stored.get(`${this.model} ${id}`);
  }
  search(field, value) {
    return [...stored].filter(([name, payload]) => name.startsWith(`${this.model} `) && payload[field] === value);
  }
  async findByUid(uid) {
    return this.search('uid', uid)[0]?.[1];
  }
  async findByUserCode(code) {
    return this.search('userCode', code)[0]?.[1];
  }
  async consume(id) {
    stored.get(`${this.model} ${id}`).consumed = Math.floor(Date.now() / 1000);
  }
  async destroy(id) {
    stored.delete(`${this.model} ${id}`);
  }
  async revokeByGrantId(id) {
    for (const [name] of this.search('grantId', id)) stored.delete(name);
  }
}

function start(number) {
  const alg = number % 2 ? 'ES256' : 'RS256';
  const { privateKey } =
    alg === 'ES256' ? generateKeyPairSync('ec', { namedCurve: 'P-256' }) : generateKeyPairSync('rsa', { modulusLength: 2048 });
  const kid = `key-${number}`;
  const mint = (claims) => {
    const signed = [{ alg, kid }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    const signature = sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' });
    return `${signed}.${signature.toString('base64url')}`;
  };
  const provider = new Provider(state.issuer, {
    adapter: Adapter,
    jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), kid }] },
    clients: [
      {
        client_id: 'portolan',
        client_secret: 'the s3cret+/=',
        grant_types: ['authorization_code', 'refresh_token', 'urn:ietf:params:oauth:grant-type:device_code'],
        redirect_uris: state.redirect_uris,
        post_logout_redirect_uris: state.redirect_uris.map((uri) => new URL('/ui/', uri).href),
        id_token_signed_response_alg: alg,
      },
    ],
    pkce: { required: () => true },
    claims: { openid: ['sub'], profile: ['preferred_username', 'name'], email: ['email'], groups: ['groups'] },
    rotateRefreshToken: true,
    features: { devInteractions: { enabled: true }, deviceFlow: { enabled: true } },
    cookies: { keys: ['of the tests'] },
    findAccount: async (_, sub) =>
      state.people[sub] ? { accountId: sub, claims: async () => ({ sub, ...state.people[sub] }) } : undefined,
  });
  let challenge;
  provider.use(async (context, next) => {
    const refuse = (error, error_description) => Object.assign(context, { status: 400, body: { error, error_description } });
    if (state.dialect === 'entra' && context.path === '/token') {
      if (context.headers.authorization) return refuse('invalid_client', 'AADSTS700025: Client is public');
      context.headers.authorization = `Basic ${btoa(`portolan:${encodeURIComponent('the s3cret+/=')}`)}`;
    }
    await next();
    const form = context.oidc?.body ?? {};
    if (context.path === '/.well-known/openid-configuration') Object.assign(context.body, state.described);
    if (state.refusal && form.refresh_token) refuse(state.refusal);
    if (state.dialect !== 'keycloak') return;
    if (context.path === '/device/auth') {
      challenge = form.code_challenge;
      if (!challenge) refuse('invalid_request', 'Missing parameter: code_challenge_method');
    }
    const proof = createHash('sha256').update(form.code_verifier ?? '');
    if (form.device_code && proof.digest('base64url') !== challenge) refuse('invalid_grant', 'PKCE verification failed');
  });
  provider.use(async (context, next) => {
    await next();
    if (context.path === '/device/auth' && context.body?.device_code) context.body.interval = 1;
    if (context.body?.id_token && state.id_token) {
      const claims = JSON.parse(Buffer.from(context.body.id_token.split('.')[1], 'base64url'));
      context.body.id_token = mint({ ...claims, ...state.id_token });
    }
  });
  return { number, mint, answer: provider.callback() };
}

let running;
const tls = { cert: readFileSync(state.certificate), key: readFileSync(state.key) };
createServer(tls, async (request, response) => {
  state = read();
  if (state.away) return request.socket.destroy();
  if (running?.number !== (state.keys ?? 0)) running = start(state.keys ?? 0);
  if (request.url !== '/mint') return running.answer(request, response);
  const now = Math.floor(Date.now() / 1000);
  response.end(running.mint({ iss: state.issuer, iat: now, nbf: now, exp: now + 3600, ...(await json(request)) }));
}).listen(state.port, state.listen ?? '127.0.0.1');
