<!-- The views of an artifact. Of an index, most show the chosen platform. -->
<script lang="ts">
  import type { Api } from '@/api/client';
  import { address, setQuery } from '@/frame/router.svelte';
  import { Card, Code, Select, Tabs } from '@/parts';
  import words from '@text/images';
  import Admission from '../security/Admission.svelte';
  import ImageScan from '../security/ImageScan.svelte';
  import OtherPlatforms from '../security/OtherPlatforms.svelte';
  import Signatures from '../security/Signatures.svelte';
  import Attached from './Attached.svelte';
  import Build from './Build.svelte';
  import ChartFile from './ChartFile.svelte';
  import Contents from './Contents.svelte';
  import Files from './Files.svelte';
  import Findings from './Findings.svelte';
  import History from './History.svelte';
  import { isUnread, platformsOf, type Place } from './image';
  import { indented } from './json';
  import Layers from './Layers.svelte';
  import Overview from './Overview.svelte';
  import Packages from './Packages.svelte';
  import PlatformPicker from './PlatformPicker.svelte';
  import Sites from './Sites.svelte';

  /** `tag` is the one by which the artifact was asked for. */
  let { place, artifact, tag }: { place: Place; artifact: Api['Artifact']; tag?: string } = $props();

  const t = words.artifact;
  const BY_PLATFORM = ['layers', 'build', 'signatures', 'attached', 'packages', 'findings', 'sites'];
  const MOST_CHOICES = 200;

  const repository = $derived(place.repository);
  const digest = $derived(artifact.digest);
  const platforms = $derived(platformsOf(artifact));
  const platform = $derived(platforms.find(({ name }) => name === address.value('platform')) ?? platforms.at(0));
  const image = $derived(platform?.digest ?? artifact.digest);
  const subject = $derived({ repository, artifact, image });
  const isImage = $derived(artifact.type === 'IMAGE');
  const has = (addition: string) => !!artifact.addition_links?.[addition];

  const tags = $derived([...new Set(artifact.tags.slice(0, MOST_CHOICES).map(({ name }) => name))]);
  const shownTag = $derived(tag ?? (address.value('tag') || tags.at(0)));
</script>

<Tabs
  keep={['platform']}
  tabs={{
    ...t.tabs,
    build: isImage && t.tabs.build,
    chart: artifact.type === 'CHART' && t.tabs.chart,
    files: (artifact.type === 'CHART' || has('files')) && t.tabs.files,
    history: !place.isCache && shownTag && t.tabs.history,
  }}
>
  {#snippet children(tab)}
    {#if !isUnread(artifact)}
      {#key digest}<Admission {place} {digest} brief={tab !== 'overview'} />{/key}
    {/if}
    {#if BY_PLATFORM.includes(tab)}
      <PlatformPicker names={platforms.map(({ name }) => name)} chosen={platform?.name} />
    {/if}
    {#key image}
      {#if tab === 'overview'}
        <Overview {place} {artifact} {tag} />
      {:else if tab === 'layers'}
        <Contents {repository} digest={image} every={10_000}>
          {#snippet children(contents)}<Layers {contents} />{/snippet}
        </Contents>
      {:else if tab === 'build'}
        <Contents {repository} digest={image}>
          {#snippet children(contents)}<Build {contents} />{/snippet}
        </Contents>
      {:else if tab === 'chart'}
        <ChartFile {repository} digest={image} file="readme.md" />
        <ChartFile {repository} digest={image} file="values.yaml" />
      {:else if tab === 'files'}
        {#if artifact.type !== 'CHART' && has('readme.md')}<ChartFile
            {repository}
            digest={image}
            file="readme.md"
          />{/if}
        <Files {repository} digest={image} />
        {#if artifact.type === 'CHART' || has('license')}<ChartFile {repository} digest={image} file="license" />{/if}
      {:else if isUnread(artifact) && ['signatures', 'attached', 'packages', 'findings'].includes(tab)}
        <!-- An index that has not been read may hold attestations, so "none" could be untrue. -->
        <Contents {repository} digest={image}>{#snippet children()}{/snippet}</Contents>
      {:else if tab === 'signatures'}
        <Signatures {place} digest={image} signed={digest} />
      {:else if tab === 'attached'}
        <Attached {subject} />
      {:else if tab === 'packages'}
        <Packages {subject} mayGenerate={isImage && !place.isCache && place.may('sbom', 'create')} />
      {:else if tab === 'findings'}
        {#if platforms.length > 1}
          <OtherPlatforms {repository} index={digest} others={platforms.filter((it) => it.digest !== image)} />
        {/if}
        {#if isImage}<ImageScan {place} digest={image} />{/if}
        <Findings {subject} />
      {:else if tab === 'sites'}
        <Sites {place} digest={artifact.digest} {image} tag={shownTag} />
      {:else if tab === 'history' && shownTag}
        {#if !tag && tags.length > 1}
          <div class="row">
            <Select
              label={words.tag}
              options={tags.map((value) => ({ value, label: value }))}
              bind:value={() => shownTag, (tag) => setQuery({ tag, page: '' })}
            />
          </div>
        {/if}
        {#key shownTag}<History {place} tag={shownTag} />{/key}
      {:else}
        <Contents {repository} digest={artifact.digest}>
          {#snippet children({ manifest, config })}
            <Card title={t.tabs.manifest}><Code label={t.tabs.manifest} text={indented(manifest)} /></Card>
            {#if config?.text}
              <Card title={t.configuration}><Code label={t.configuration} text={indented(config.text)} /></Card>
            {/if}
          {/snippet}
        </Contents>
      {/if}
    {/key}
  {/snippet}
</Tabs>
