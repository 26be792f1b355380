/**
 * The connections over which machines download boot files.
 *
 * GRUB uses the same TCP ports after each start of a machine. If the machine was reset during a download, the old
 * connection is still open here, and GRUB gets no response on that port. So this node closes the old connections when
 * the firmware sends its next DHCP request.
 */
import type { BootStep } from '../../core/netboot/boots/step.ts'
import type { Mac } from '../../core/netboot/hardware.ts'

export class Downloads {
  /**
   * Functions that close the connections, by machine. The map is bounded because the web server limits the number of
   * connections.
   */
  readonly #connections = new Map<Mac, Set<() => void>>()

  /** `reset` closes the connection of a download. Returns the function to call at the end of the download. */
  begin(mac: Mac, reset: () => void): () => void {
    const connections = this.#connections.get(mac) ?? new Set()
    this.#connections.set(mac, connections.add(reset))
    return () => {
      connections.delete(reset)
      if (connections.size === 0 && this.#connections.get(mac) === connections) {
        this.#connections.delete(mac)
      }
    }
  }

  /**
   * Only a DISCOVER from firmware resets the connections, because the initramfs also sends DHCP requests while it
   * downloads.
   */
  observe(mac: Mac, step: BootStep): void {
    if (step.kind !== 'discover' || (step.client !== 'pxe' && step.client !== 'uefi-http')) return
    for (const reset of this.#connections.get(mac) ?? []) reset()
  }
}
