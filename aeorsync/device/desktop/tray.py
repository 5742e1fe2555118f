"""Shows the tray icon and its menu, and detects metered networks. Only this module imports Qt."""

from collections.abc import Callable
from pathlib import Path
from typing import Final, NoReturn

from PySide6.QtCore import QLineF, QPointF, Qt, QTimer, QtMsgType, QUrl, qInstallMessageHandler
from PySide6.QtGui import QAction, QColor, QDesktopServices, QIcon, QPainter, QPen, QPixmap
from PySide6.QtNetwork import QNetworkInformation
from PySide6.QtSvg import QSvgRenderer
from PySide6.QtWidgets import QApplication, QMenu, QSystemTrayIcon

from aeorsync.device.desktop.entries import ICON
from aeorsync.device.desktop.monitor import Command, Monitor
from aeorsync.device.desktop.summary import Badge, Summary
from aeorsync.runtime import log
from aeorsync.system import desktop

_TICK_MS: Final = 1000
_EAGER_TICKS: Final = 120
"""For so many ticks after the start, each one checks for a panel. Later, every tenth does."""
_ICON_SIZES: Final = (16, 22, 24, 32, 48, 64)
_CANVAS: Final = 64
_BADGE_CENTER: Final = QPointF(45, 45)
_BADGE_RADIUS: Final = 17.5
_BADGES: Final[dict[Badge, tuple[str, tuple[tuple[float, float, float, float], ...]]]] = {
    Badge.SYNCING: ("#1a6fd4", ((0, 9, 0, -8), (-7, -2, 0, -9), (7, -2, 0, -9))),
    Badge.PAUSED: ("#59636e", ((-5, -7, -5, 7), (5, -7, 5, 7))),
    Badge.OFFLINE: ("#59636e", ((-8, 0, 8, 0),)),
    Badge.WARNING: ("#c76a00", ((0, -9, 0, 1), (0, 8.5, 0, 9))),
    Badge.ERROR: ("#cf222e", ((-6, -6, 6, 6), (-6, 6, 6, -6))),
}
"""The color and the strokes of each badge. The strokes differ, so color is not the only cue."""
_LABELS: Final = {
    Command.OPEN: "Open aeorsync",
    Command.SYNC_ANYWAY: "Sync anyway",
    Command.RESUME: "Resume",
    Command.PAUSE_FOR_AN_HOUR: "Pause for 1 hour",
    Command.PAUSE: "Pause",
    Command.QUIT: "Quit (syncing continues)",
}

_log = log.get_logger(__name__)


class Tray:
    """The GUI of the desktop app. Only the main thread may use it."""

    def __init__(self, monitor: Monitor, on_fatal: Callable[[], NoReturn]) -> None:
        """Connect to the display. If Qt cannot, it calls ``on_fatal`` and would then abort."""

        def on_message(level: QtMsgType, _context: object, text: str) -> None:
            if level is QtMsgType.QtFatalMsg:
                on_fatal()
            _log.debug("message from Qt", text=text)

        qInstallMessageHandler(on_message)
        desktop.run_without_windows()
        self._application = QApplication(["aeorsync"])
        self._application.setQuitOnLastWindowClosed(False)
        self._monitor = monitor
        self._menu = QMenu()
        self._icon: QSystemTrayIcon | None = None
        self._shown: Summary | None = None
        self._lines: list[QAction] = []
        self._separator = self._menu.addSeparator()
        self._actions = {command: self._add_action(command) for command in _LABELS}
        self._menu.insertSeparator(self._actions[Command.QUIT])
        self._folders = QMenu("Open folder", self._menu)
        self._menu.insertMenu(self._actions[Command.SYNC_ANYWAY], self._folders)
        self._ticks = 0
        self._has_seen_panel = False
        self._watch_network()

    def run(self, is_finished: Callable[[], bool]) -> None:
        """Process events until ``is_finished`` or the end of the session."""
        timer = QTimer(interval=_TICK_MS)
        # Python also runs its signal handlers only during these calls.
        timer.timeout.connect(lambda: self._application.exit() if is_finished() else self._tick())
        timer.start()
        self._application.exec()
        if self._icon is not None:
            self._icon.hide()
        qInstallMessageHandler(None)

    def _add_action(self, command: Command) -> QAction:
        action = self._menu.addAction(_LABELS[command])
        action.triggered.connect(lambda: self._submit(command))
        return action

    def _add_folder(self, label: str, path: Path) -> None:
        url = QUrl.fromLocalFile(path)
        self._folders.addAction(label).triggered.connect(lambda: QDesktopServices.openUrl(url))

    def _submit(self, command: Command) -> None:
        self._monitor.submit(command)
        QTimer.singleShot(_TICK_MS // 5, self._refresh)

    def _watch_network(self) -> None:
        QNetworkInformation.loadBackendByFeatures(QNetworkInformation.Feature.Metered)
        network = QNetworkInformation.instance()

        def report(is_metered: bool) -> None:  # noqa: FBT001  # Qt calls it so
            self._monitor.submit(Command.ENTER_METERED if is_metered else Command.LEAVE_METERED)

        if network is not None:
            network.isMeteredChanged.connect(report)
        report(network is not None and network.isMetered())

    def _tick(self) -> None:
        self._ticks += 1
        if self._icon is None and self._has_seen_panel:
            # An icon created before the panel would use the old protocol, which needs X11. A
            # panel may offer that one first, so the icon is created one tick later.
            self._icon = QSystemTrayIcon()
            self._icon.setContextMenu(self._menu)
            self._icon.activated.connect(self._on_activated)
        elif self._icon is None and (self._ticks < _EAGER_TICKS or not self._ticks % 10):
            self._has_seen_panel = QSystemTrayIcon.isSystemTrayAvailable()
        self._refresh()

    def _on_activated(self, reason: QSystemTrayIcon.ActivationReason) -> None:
        # On macOS, a click opens the menu.
        if reason is QSystemTrayIcon.ActivationReason.Trigger and (
            self._application.platformName() != "cocoa"
        ):
            self._submit(Command.OPEN)

    def _refresh(self) -> None:
        summary, shown = self._monitor.summary, self._shown
        if self._icon is None or summary == shown:
            return
        self._shown = summary
        while len(self._lines) < len(summary.lines):
            self._lines.append(QAction(self._menu))
            self._lines[-1].setEnabled(False)
            self._menu.insertAction(self._separator, self._lines[-1])
        texts = iter(summary.lines)
        for action in self._lines:
            text = next(texts, "")
            action.setText(text)
            action.setVisible(bool(text))
        if shown is None or shown.folders != summary.folders:
            self._folders.clear()
            for label, path in summary.folders:
                self._add_folder(label, path)
            self._folders.menuAction().setVisible(bool(summary.folders))
        self._actions[Command.SYNC_ANYWAY].setVisible(summary.is_metered)
        self._actions[Command.RESUME].setVisible(summary.can_resume)
        self._actions[Command.PAUSE].setVisible(summary.can_pause)
        self._actions[Command.PAUSE_FOR_AN_HOUR].setVisible(summary.can_pause)
        if shown is None or shown.badge is not summary.badge:
            self._icon.setIcon(draw_icon(summary.badge))
        self._icon.setToolTip(f"aeorsync: {', '.join(summary.lines)}")
        self._icon.show()


def draw_icon(badge: Badge) -> QIcon:
    """Return the logo with a badge, in the sizes that panels use."""
    icon, logo = QIcon(), QSvgRenderer(str(ICON))
    for size in _ICON_SIZES:
        pixmap = QPixmap(size, size)
        pixmap.fill(Qt.GlobalColor.transparent)
        with QPainter(pixmap) as painter:
            painter.setRenderHint(QPainter.RenderHint.Antialiasing)
            logo.render(painter)
            if badge in _BADGES:
                painter.scale(size / _CANVAS, size / _CANVAS)
                _draw_badge(painter, badge)
        icon.addPixmap(pixmap)
    return icon


def _draw_badge(painter: QPainter, badge: Badge) -> None:
    color, strokes = _BADGES[badge]
    white = QColor("white")
    painter.translate(_BADGE_CENTER)
    painter.setPen(QPen(white, 3))
    painter.setBrush(QColor(color))
    painter.drawEllipse(QPointF(), _BADGE_RADIUS, _BADGE_RADIUS)
    painter.setPen(QPen(white, 5, Qt.PenStyle.SolidLine, Qt.PenCapStyle.RoundCap))
    for stroke in strokes:
        painter.drawLine(QLineF(*stroke))
