<!-- The name of a user or group, with suggestions from the node. -->
<script lang="ts">
  import type { HTMLInputAttributes } from 'svelte/elements';
  import { api, body } from '@/api/client';
  import { resource } from '@/frame/resource.svelte';
  import { Field } from '@/parts';

  interface Props extends Pick<HTMLInputAttributes, 'required' | 'onkeydown'> {
    label: string;
    value: string;
    hint?: string;
    isGroup?: boolean;
    /** Further suggestions. */
    also?: string[];
  }
  let { value = $bindable(), isGroup = false, also = [], ...field }: Props = $props();

  const found = resource(async () => {
    const part = value.trim();
    if (!part) return [];
    if (isGroup) {
      const groups = await body(api.GET('/usergroups/search', { params: { query: { groupname: part } } }));
      return groups.map((group) => group.group_name);
    }
    const users = await body(api.GET('/users/search', { params: { query: { username: part } } }));
    return users.map((user) => user.username);
  });
</script>

<Field {...field} bind:value suggestions={[...(found.data ?? []), ...also]} />
