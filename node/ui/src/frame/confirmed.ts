// Requests that send back the fingerprint of a preview, so that the node does what was confirmed or nothing.
import { ApiError } from '@/api/client';
import t from '@text/frame';

/** If the outcome has changed, `previewAgain` shows the new one, and the form's error says why. */
export async function asPreviewed<T>(request: Promise<T>, previewAgain: () => unknown): Promise<T> {
  try {
    return await request;
  } catch (error) {
    if (!(error instanceof ApiError) || error.code !== 'PREVIEW_CHANGED') throw error;
    await previewAgain();
    throw new Error(t.previewChanged);
  }
}
