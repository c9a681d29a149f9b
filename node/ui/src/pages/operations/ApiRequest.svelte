<!-- Sends one request of the API, and shows the answer. -->
<script lang="ts">
  import { ApiError, BASE, fillPath, send } from '@/api/client';
  import { shell } from '@/frame/format';
  import { link } from '@/frame/router.svelte';
  import { session } from '@/frame/session.svelte';
  import { Card, Code, Command, Empty, Field, Form, Load, Page, Status } from '@/parts';
  import t from '@text/operations';
  import { skeleton, watchOperations, type Operation } from './openapi';

  let { id }: { id: string } = $props();

  const operations = watchOperations();
  const operation = $derived(operations.data?.find((operation) => operation.id === id));
  const values = $state<Record<string, string | undefined>>({});
  let json = $derived(operation?.body && skeleton(operation.body));
  let answer = $state.raw<{ status: number; text: string }>();

  function urlOf({ path, parameters }: Operation): string {
    const valueOf = (place: string, fallback: (name: string) => string) =>
      parameters.filter((p) => p.in === place).map(({ name }) => [name, values[name] || fallback(name)]);
    const query = new URLSearchParams(valueOf('query', () => '').filter(([, value]) => value));
    const filled = fillPath(path, Object.fromEntries(valueOf('path', (name) => name.toUpperCase())));
    return `${location.origin}${BASE}${filled}${query.size ? `?${query}` : ''}`;
  }

  function curl(operation: Operation): string {
    const method = { GET: '', HEAD: ' -I' }[operation.method] ?? ` -X ${operation.method}`;
    const data = json ? shell` -H 'Content-Type: application/json' -d ${json.replace(/\n\s*/g, ' ')}` : '';
    return shell`curl -u ${session.user!.name}` + method + data + shell` ${urlOf(operation)}`;
  }

  async function textOf(response: Response): Promise<string> {
    const type = response.headers.get('Content-Type') ?? '';
    if (!type.startsWith('text/event-stream')) {
      const text = await response.text();
      return text && type.includes('json') ? JSON.stringify(JSON.parse(text), null, 2) : text;
    }
    // A stream has no end, so only its first event is shown.
    const reader = response.body!.getReader();
    const { value } = await reader.read();
    await reader.cancel();
    return new TextDecoder().decode(value);
  }

  async function run(operation: Operation) {
    try {
      const headers = { 'Content-Type': 'application/json' };
      const response = await send(new Request(urlOf(operation), { method: operation.method, headers, body: json }));
      const shown = ['Location', 'X-Total-Count'].flatMap((name) =>
        response.headers.has(name) ? `${name}: ${response.headers.get(name)}\n` : [],
      );
      answer = { status: response.status, text: shown.join('') + (await textOf(response)) };
    } catch (error) {
      if (!(error instanceof ApiError && error.status)) throw error;
      answer = { status: error.status, text: error.message };
    }
  }
</script>

<Page
  title={operation ? `${operation.method} ${operation.path}` : id}
  lead={operation?.summary}
  trail={[{ label: t.api, href: link('/api') }]}
>
  <Load from={operations}>
    {#if operation}
      <div class="columns">
        <Card title={t.request}>
          <Form submit={t.send(operation.method)} danger={operation.method === 'DELETE'} action={() => run(operation)}>
            {#each operation.parameters as { name, required, description } (name)}
              <Field label={name} hint={description} {required} bind:value={values[name]} />
            {/each}
            {#if operation.body}
              <Field label={t.requestBody} rows={8} bind:value={json} />
              <details>
                <summary>{t.fields}</summary>
                <dl class="facts">
                  {#each Object.entries(operation.body.properties ?? {}) as [name, field] (name)}
                    <dt><code>{name}</code></dt>
                    <dd>{field.description ?? [field.type].flat().join(' | ')}</dd>
                  {/each}
                </dl>
              </details>
            {/if}
          </Form>
          <Command label={t.curl} text={curl(operation)} />
        </Card>
        {#if answer}
          <Card title={t.answer}>
            <div role="status">
              <Status tone={answer.status < 400 ? 'good' : 'error'}>{t.answerStatus(answer.status)}</Status>
            </div>
            {#if answer.text}<Code label={t.answer} text={answer.text} />{/if}
          </Card>
        {/if}
      </div>
    {:else}
      <Empty text={t.noSuchRoute} />
    {/if}
  </Load>
</Page>
