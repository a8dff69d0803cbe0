//! A pseudo-terminal for the commands that need one.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::Command;

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

use crate::daily::tunnels::Background;
use crate::stage::until;

const SIZE: Winsize = Winsize { ws_row: 61, ws_col: 157, ws_xpixel: 0, ws_ypixel: 0 };

/// A user's terminal, in which `codeco` runs.
pub(crate) struct Terminal {
    pub(crate) master: File,
    slave: File,
    pub(crate) codeco: Background,
    unread: String,
}

impl Terminal {
    pub(crate) fn run(mut command: Command) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let master = File::from(openpt(flags).unwrap());
        unlockpt(&master).unwrap();
        rustix::io::ioctl_fionbio(&master, true).unwrap();
        tcsetwinsize(&master, SIZE).unwrap();
        let slave = File::from(ioctl_tiocgptpeer(&master, flags).unwrap());
        let end = || slave.try_clone().unwrap();
        let codeco = Background(command.stdin(end()).stdout(end()).stderr(end()).spawn().unwrap());
        Self { master, slave, codeco, unread: String::new() }
    }

    /// Types `keys`, and waits until `text` is shown.
    pub(crate) fn expect(&mut self, keys: &str, text: &str) {
        self.master.write_all(keys.as_bytes()).unwrap();
        until(&format!("the terminal to show {text:?}"), || {
            self.read();
            let (_, rest) = self.unread.split_once(text).ok_or_else(|| self.unread.clone())?;
            self.unread = rest.to_owned();
            Ok(())
        });
    }

    fn read(&mut self) {
        let mut shown = Vec::new();
        // It ends with the error that nothing more is there.
        let _ = self.master.read_to_end(&mut shown);
        self.unread += &String::from_utf8_lossy(&shown);
    }

    /// Returns the lines of a full-screen program that moves the cursor only by `ESC [ ROW ; COLUMN H`.
    pub(crate) fn screen(&mut self) -> Vec<String> {
        self.read();
        let mut screen = vec![vec![' '; SIZE.ws_col.into()]; SIZE.ws_row.into()];
        let (mut row, mut column) = (0, 0);
        for sequence in self.unread.split("\x1b[").skip(1) {
            let Some(end) = sequence.find(|it: char| it.is_ascii_alphabetic()) else { continue };
            if let Some((to_row, to_column)) =
                sequence[..=end].strip_suffix('H').and_then(|it| it.split_once(';'))
            {
                (row, column) =
                    (to_row.parse::<usize>().unwrap() - 1, to_column.parse::<usize>().unwrap() - 1);
            }
            for letter in sequence[end + 1..].chars() {
                if let Some(cell) = screen[row].get_mut(column) {
                    *cell = letter;
                }
                column += 1;
            }
        }
        screen.into_iter().map(String::from_iter).collect()
    }

    pub(crate) fn is_raw(&self) -> bool {
        !tcgetattr(&self.slave).unwrap().local_modes.contains(LocalModes::ICANON)
    }
}
