/** A simulated overlay device. It remembers the last tables, and lets a test ask the name server. */
import type { OverlayTables } from '../../src/base/overlay.ts'
import type { EncryptionSetup, OverlayDevice, ResolveName } from '../../src/ports/overlay.ts'

export class SimulatedOverlay implements OverlayDevice {
  tables: OverlayTables | undefined
  resolve: ResolveName = () => undefined
  #encryption: EncryptionSetup = { reason: 'no-kernel-support', cause: 'Unknown device type' }
  #isIntact = true

  /** Another program removes the WireGuard device. The next one has this key. */
  replaceDevice(encryption: EncryptionSetup): void {
    this.#encryption = encryption
    this.#isIntact = false
  }

  async setUpEncryption(): Promise<EncryptionSetup> {
    this.#isIntact = true
    return this.#encryption
  }

  async apply(tables: OverlayTables): Promise<void> {
    this.tables = tables
  }

  async isIntact(): Promise<boolean> {
    return this.#isIntact
  }

  async listeningPorts(): Promise<ReadonlySet<string>> {
    return new Set()
  }

  async otherRoutes(): Promise<never[]> {
    return []
  }

  async prepareBridge(): Promise<void> {}

  async serveNames(_address: string, resolve: ResolveName): Promise<void> {
    this.resolve = resolve
  }
}
