// The filters of the audit log, from the address.
import { containing } from '@/api/client';
import { instant } from '@/frame/format';
import { address, setQuery } from '@/frame/router.svelte';
import t from '@text/audit';

const FILTERS = ['account', 'operation', 'project', 'sites', 'outcome', 'from', 'to', 'changes', 'q'];
export const isFiltered = () => FILTERS.some((name) => address.value(name));
export const clearFilters = () => setQuery(Object.fromEntries([...FILTERS, 'page'].map((name) => [name, ''])));

function timeOf(name: string, plus = 0): string {
  const time = instant(address.value(name));
  return time ? new Date(time + plus).toISOString() : '';
}

/** The filters as the `q` of the API. */
export function filterTerms() {
  const [operation, outcome] = [address.value('operation'), address.value('outcome')];
  // A backslash makes the name exact, whatever it begins with.
  const account = address.value('account').trim();
  // The range includes all of its last minute.
  const range = `${timeOf('from')}~${timeOf('to', 59_999)}`;
  const terms = [
    containing('resource', address.value('q')),
    account && `username=${encodeURIComponent(`\\${account.replaceAll(',', '\ufffd')}`)}`,
    t.operations.has(operation) && `operation=${operation}`,
    outcome && `operation_result=${outcome === 'done'}`,
    range !== '~' && `op_time=[${range}]`,
  ];
  return terms.filter(Boolean).join(',') || undefined;
}
