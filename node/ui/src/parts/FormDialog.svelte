<!-- A form in a dialog, which closes when the action has succeeded. -->
<script lang="ts">
  import type { ComponentProps } from 'svelte';
  import Dialog from './Dialog.svelte';
  import Form from './Form.svelte';

  type Props = Omit<ComponentProps<typeof Form>, 'oncancel'> & { title: string; wide?: boolean; onclose: () => void };
  let { title, wide, onclose, action, ...form }: Props = $props();
</script>

<Dialog {title} {wide} {onclose}>
  <Form {...form} action={() => action().then(onclose)} oncancel={onclose} />
</Dialog>
