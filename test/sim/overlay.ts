/** A simulated overlay device. It remembers the last tables, and lets a test ask the name server. */
import type { OverlayTables } from '../../src/base/overlay.ts'
import type { OverlayDevice, ResolveName } from '../../src/ports/overlay.ts'

export class SimulatedOverlay implements OverlayDevice {
  tables: OverlayTables | undefined
  resolve: ResolveName = () => undefined

  async apply(tables: OverlayTables): Promise<void> {
    this.tables = tables
  }

  async isIntact(): Promise<boolean> {
    return true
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
