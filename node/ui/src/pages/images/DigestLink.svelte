<!-- A short digest that leads to its artifact. -->
<script lang="ts">
  import { shortDigest } from '@/frame/format';
  import { artifactLink } from '@/frame/links';

  let { repository, digest }: { repository: string; digest: string } = $props();
</script>

<a href={artifactLink(repository, digest)} title={digest}><code class="nowrap">{shortDigest(digest)}</code></a>
